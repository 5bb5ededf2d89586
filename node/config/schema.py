"""What a setting is: its kind, how it is written, and what it means.

`node.config.config.Config` declares each setting once: a field, whose annotation holds a `Setting`. The rest is derived
from that: how flags, variables and TOML are read (`parse`, `load`), the options of `shoal agent` and the table
of docs/settings.md (`flags`).
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from shoal.node.clock import HOUR_S, MINUTE_S
from shoal.protocol.version import PROTOCOL

DEFAULT_GOSSIP_PORT = 7946
"""Serf's and Consul's, so that firewalls know it."""
DEFAULT_HTTP_PORT = 4646
"""Nomad's."""
DEFAULT_CONSUL_PORT = 8500
OFF = "off"
SPOKEN = ", ".join(map(str, range(PROTOCOL.lowest, PROTOCOL.highest + 1)))
"""The protocol versions of this release."""


class Kind(Enum):
    """What a value may be; the value of each member is what an error says is allowed."""

    NAME = "1 to 64 letters, digits, '.', '_' or '-', beginning with a letter or digit"
    PLACE = "1 to 64 letters, digits, '_' or '-'"
    TEXT = "text"
    FLAG = "true or false"
    BIND = "an IP address with a port, such as 127.0.0.1:7946 or [::1]:7946"
    LISTENER = "an IP address with a port, such as 127.0.0.1:4646, or off"
    SEEDS = "host:port, an IP address or a DNS name, once or more"
    HOSTS = "host names, once or more"
    KEY = "a public key: base64 of 32 bytes, 44 characters"
    KEYS = "public keys, once or more, each base64 of 32 bytes, 44 characters"
    PATH = "a path"
    PROFILE = "lan, wan or local"
    PROTOCOL = f"a protocol version of this release: {SPOKEN}"
    TLS_VERSION = "1.2 or 1.3"
    LEVEL = "debug, info, warning or error"
    TAGS = "key=value, once or more"
    DURATION = "a time such as 90s, 30m or 24h"


MANY = frozenset({Kind.SEEDS, Kind.HOSTS, Kind.KEYS, Kind.TAGS})
"""Kinds whose flag may be repeated; in the environment the parts are separated by commas."""

GROUPS = {
    "Identity": ("name", "display_name", "region", "datacenter", "tags", "data_dir"),
    "Network": ("bind", "advertise", "join", "protocol"),
    "HTTP": ("http", "consul_http", "offer_metrics", "metrics"),
    "Security": ("key", "license", "revocation", "acl", "enable_script_checks"),
    "Leaving and rejoining": ("leave", "rejoin", "stay_out", "reap"),
    "Failure detection": (
        "profile", "lha", "buddy", "stream_fallback", "coordinates", "final_probe", "corroborate", "piggyback_probe",
    ),
    "Logging": ("log",),
}  # fmt: skip
"""Sections of the help, with the first words of the keys of their settings."""
UNGROUPED = "More"


def show_value(kind: Kind, value: object) -> str:
    """Return a value as a person writes it: "24h", "true", "a, b", "k=v"; "none" or "off" where there is none."""
    match value:
        case None if kind is Kind.LISTENER:
            return OFF
        case bool():
            return str(value).lower()
        case float():
            unit_s, unit = next((one for one in ((HOUR_S, "h"), (MINUTE_S, "m")) if value % one[0] == 0), (1, "s"))
            return f"{value / unit_s:g}{unit}"
        case Mapping():
            return ", ".join(f"{key}={text}" for key, text in value.items()) or "none"
        case list() | tuple() if kind in MANY:
            return ", ".join(value) or "none"
    return str(value or "none")


@dataclass(frozen=True, slots=True)
class Setting:
    """What a field of Config does not say by itself. Flag and variable follow from its key."""

    kind: Kind
    meaning: str
    default: str = ""
    """The default as shown in --help and docs/settings.md. If empty, it is derived from the field's default."""
    flag_name: str = ""
    """Where the flag is not the key: `--tag` for `tags`."""
    is_reloaded: bool = False
    """Read again at SIGHUP."""
    key: str = ""
    """The field of Config and the TOML key. Empty in a declaration: the field has it."""

    @property
    def flag(self) -> str:
        """The option of `shoal agent`."""
        return "--" + (self.flag_name or self.key).replace("_", "-")

    @property
    def variable(self) -> str:
        """The environment variable."""
        return "SHOAL_" + self.key.upper()

    @property
    def group(self) -> str:
        """The section of the help."""
        found = (name for name, starts in GROUPS.items() if any(f"{self.key}_".startswith(f"{one}_") for one in starts))
        return next(found, UNGROUPED)
