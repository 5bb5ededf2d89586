"""The metadata of a setting.

Each field of `Config` is annotated with a `Setting`. Parsing, the options of `shoal agent` and docs/settings.md are all
derived from these annotations.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum

from shoal.node.clock import HOUR_S, MINUTE_S
from shoal.protocol.address import AddressList, each_address
from shoal.protocol.version import PROTOCOL

DEFAULT_GOSSIP_PORT = 7946
"""The same as Serf's, so that existing firewall rules apply."""
DEFAULT_HTTP_PORT = 4646
"""The same as Nomad's."""
DEFAULT_CONSUL_PORT = 8500
DEFAULT_RPC_PORT = 7373
DEFAULT_DNS_PORT = 8600
OFF = "off"
MIB = 1 << 20
SUPPORTED_VERSIONS = ", ".join(map(str, range(PROTOCOL.lowest, PROTOCOL.highest + 1)))
"""The protocol versions that this release supports."""


class Kind(Enum):
    """The type of a setting. Each value describes what is allowed, for error messages."""

    NAME = "1 to 64 letters, digits, '.', '_' or '-', beginning with a letter or digit"
    PLACE = "1 to 64 letters, digits, '_' or '-'"
    PLACES = "one or more datacenter names, such as dc2,dc3"
    TEXT = "text"
    SECRET = "a token"
    FLAG = "true or false"
    BIND = "an IP address with a port, such as 127.0.0.1:7946 or [::1]:7946, or a network interface name"
    LISTENER = "an IP address with a port, such as 127.0.0.1:4646, or off"
    SEEDS = "host:port, an IP address, a DNS name, srv+NAME, file:PATH or exec:COMMAND (repeatable)"
    HOSTS = "one or more host names"
    KEY = "a public key (32 bytes in base64, 44 characters)"
    KEYS = "one or more public keys (each 32 bytes in base64, 44 characters)"
    PATH = "a path"
    PROFILE = "lan, wan or local"
    PROTOCOL = f"a protocol version that this release supports: {SUPPORTED_VERSIONS}"
    HTTP_SERVER = "h11 or hypercorn"
    TLS_VERSION = "1.2 or 1.3"
    LEVEL = "debug, info, warning or error"
    TAGS = "key=value (repeatable)"
    DURATION = "a duration such as 90s, 30m or 24h"
    GRACE = "a duration such as 0, 500ms or 10s"
    DOMAINS = "one or more domain names, such as consul"
    TTL = "a whole number of seconds, such as 0s, 30s or 5m"
    TTLS = "SERVICE=TIME (repeatable)"
    SERVERS = "an IP address with an optional port, such as 10.0.0.2 or [fd00::2]:53"
    NETWORKS = "an IP address or a network, such as 10.0.0.0/8"
    COUNT = "a whole number from 0 to 65535"
    SIZE = "a size from 1MiB to 1GiB, such as 32MiB"
    HANDLERS = "[FILTER=]SCRIPT (repeatable)"


MANY = frozenset({
    Kind.SEEDS, Kind.HOSTS, Kind.KEYS, Kind.TAGS, Kind.HANDLERS, Kind.DOMAINS, Kind.TTLS, Kind.SERVERS, Kind.NETWORKS,
    Kind.PLACES,
})  # fmt: skip
"""Kinds whose flag is repeatable, and whose environment variable is a list: of lines for handlers, else with commas."""


class Group(Enum):
    """A section of `shoal agent --help` and of its man page, in order. Each value is the heading."""

    IDENTITY = "Identify the node"
    JOINING = "Join a cluster"
    SECURITY = "Secure the cluster"
    CHECKS = "Run health checks"
    HTTP = "Serve HTTP"
    DNS = "Serve DNS"
    RPC = "Serve Serf's RPC"
    MONITORING = "Monitor and handle events"
    LIFECYCLE = "Stop and restart"
    DETECTION = "Tune failure detection"


def show_value(kind: Kind, value: object) -> str:
    """Format a value as a user would write it, such as "24h", "true", "a, b", "k=v", "none" or "off"."""
    match value:
        case None if kind is Kind.LISTENER:
            return OFF
        case None if kind is Kind.GRACE:
            return "set by the profile"
        case bool():
            return str(value).lower()
        case 0 if kind in (Kind.TTL, Kind.GRACE, Kind.COUNT):
            unit = "" if kind is Kind.COUNT else "s"
            return f"0{unit}"
        case int() if kind is Kind.SIZE and value % MIB == 0:
            return f"{value // MIB}MiB"
        case float():
            return _show_duration(value)
        case Mapping():
            return _show_list(f"{key}={text}" for key, text in value.items())
        case AddressList() | list() if kind is Kind.LISTENER:
            addresses = value if isinstance(value, list) else each_address(value)
            return ", ".join(map(str, addresses))
        case list() | tuple() if kind in MANY:
            return _show_list(value)
    return str(value or "none")


def _show_duration(seconds: float) -> str:
    """Format a duration in the largest unit that divides it."""
    if seconds % HOUR_S == 0:
        return f"{seconds / HOUR_S:g}h"
    if seconds % MINUTE_S == 0:
        return f"{seconds / MINUTE_S:g}m"
    return f"{seconds:g}s"


def _show_list(items: Iterable[str]) -> str:
    return ", ".join(items) or "none"


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting's type and documentation. The names of its flag and variable are derived from `key`."""

    kind: Kind
    group: Group
    meaning: str
    default: str = ""
    """The default as shown in --help and docs/settings.md. If empty, it is derived from the field's default."""
    flag_name: str = ""
    """Set if the flag differs from the key, as `--tag` does from `tags`."""
    is_reloaded: bool = False
    """Whether a reload applies a new value."""
    has_several_addresses: bool = False
    """Whether a listener takes a list. Unlike with the kinds in `MANY`, a repeated flag replaces the earlier one."""
    is_long: bool = False
    """Whether a grace period may be as long as any other duration. Those of the failure detector may not."""
    key: str = ""
    """The field's name, which is also the TOML key. It is filled in automatically."""

    @property
    def flag(self) -> str:
        return "--" + (self.flag_name or self.key).replace("_", "-")

    @property
    def variable(self) -> str:
        return "SHOAL_" + self.key.upper()
