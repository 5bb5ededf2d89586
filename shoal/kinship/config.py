"""kinship's settings: validated by kinship's rules, and converted to Shoal's."""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from hashlib import blake2b
from pathlib import Path
from secrets import token_hex
from typing import Any, Literal, Self

from shoal.kinship import values
from shoal.kinship.failure import ConfigError, UnknownSetting
from shoal.kinship.log import LOGGER
from shoal.kinship.meta import encoded_size, read_meta, to_tags
from shoal.node.config.config import Config as ShoalConfig
from shoal.node.config.config import default_name
from shoal.node.config.parse import ConfigError as ShoalConfigError
from shoal.node.storage.file import write_new_file
from shoal.protocol.address import is_loopback, split_host_port
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import ULID_SIZE, ClusterId
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_COUNT_MAX, derive_key_id

UNSET: Any = sentinel("UNSET")
"""The default of a setting that depends on the preset."""
PRESETS: Mapping[str, Mapping[str, Any]] = {
    "lan": {
        "bind": "0.0.0.0:7946",
        "probe_interval": 1.0,
        "probe_timeout": 0.5,
        "gossip_interval": 0.2,
        "tcp_fallback_ping": True,
        "suspicion_mult": 4,
        "push_pull_interval": 30.0,
    },
    "wan": {
        "bind": "0.0.0.0:7946",
        "probe_interval": 5.0,
        "probe_timeout": 3.0,
        "gossip_interval": 0.5,
        "tcp_fallback_ping": True,
        "suspicion_mult": 6,
        "push_pull_interval": 60.0,
    },
    "local": {
        "bind": "127.0.0.1:0",
        "probe_interval": 0.2,
        "probe_timeout": 0.1,
        "gossip_interval": 0.2,
        "tcp_fallback_ping": False,
        "suspicion_mult": 3,
        "push_pull_interval": 15.0,
    },
}
ENGINE_SETTINGS = {
    "probe_interval": "probe_interval_s",
    "probe_timeout": "probe_timeout_s",
    "gossip_interval": "gossip_interval_s",
    "indirect_checks": "indirect_probes",
    "tcp_fallback_ping": "stream_fallback",
    "suspicion_mult": "suspicion_alpha",
    "suspicion_max_mult": "suspicion_beta",
    "awareness_max": "awareness_max",
    "local_health": "lha_probe",
    "dynamic_suspicion": "lha_suspicion",
    "buddy_system": "buddy",
    "dead_reclaim": "reap_after_s",
    "gossip_nodes": "gossip_fanout",
    "gossip_to_the_dead": "gossip_to_failed_s",
    "retransmit_mult": "retransmit_mult",
    "push_pull_interval": "sync_interval_s",
    "tcp_timeout": "stream_timeout_s",
}
"""The engine's name for each setting that tunes it. An unchanged setting keeps the value of Shoal's profile."""
INTERVALS = frozenset({"probe_interval", "probe_timeout", "gossip_interval"})
"""These are validated against each other, so changing one applies all of them."""
POSITIVE = (
    "probe_interval",
    "probe_timeout",
    "gossip_interval",
    "suspicion_mult",
    "suspicion_max_mult",
    "expected_confirmations",
    "retransmit_mult",
    "tcp_timeout",
    "tcp_header_timeout",
    "max_inbound_streams",
    "max_inbound_streams_per_ip",
    "join_retries",
    "max_members",
    "max_new_members_per_packet",
    "user_broadcast_queue",
    "event_buffer",
    "runtime_threads",
)
COUNTS_32_BIT = (
    "suspicion_mult",
    "suspicion_max_mult",
    "expected_confirmations",
    "awareness_max",
    "retransmit_mult",
    "join_retries",
)
PUBLIC_KEY = blake2b(b"no key", digest_size=CLUSTER_KEY_SIZE, person=b"kinship").digest()
"""Stands in for kinship's plaintext mode, because Shoal always encrypts. It protects nothing."""
LENIENT = frozenset({"event_buffer", "runtime_threads", "max_members", "insecure_plaintext", "resolve_timeout"})
"""As the manual says, an invalid value of these settings gets a warning and the default instead of an error."""
SIZE_RULES = (
    ("max_meta_bytes", 309, "udp_max_payload"),
    ("max_user_broadcast", 292, "udp_max_payload"),
    ("max_user_message", 203, "max_stream_frame"),
)
"""A payload's limit, kinship's overhead in bytes, and the limit of the packet that must hold both."""
FRAME_PREFIX_SIZE = 4


class _GeneratedName(str):
    """A default name. Only the first node that starts with it, in the process that generated it, may use it."""

    free_in_pid = 0

    @classmethod
    def generate(cls) -> Self:
        name = cls(f"{default_name()[:50]}-{token_hex(3)}")
        name.free_in_pid = os.getpid()
        return name


@dataclass(frozen=True, slots=True, kw_only=True)
class _TunedConfig(ShoalConfig):
    tuning: Mapping[str, Any] = field(default_factory=dict)

    def engine_settings(self, **changes: Any) -> Settings:
        return ShoalConfig.engine_settings(self, **{**self.tuning, **changes})


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Config:
    """The settings of one node. Durations are seconds or timedeltas. Nothing is kept between runs, as in kinship.

    Raises:
        ConfigError: a setting is unknown or invalid. Missing keys are reported when the node starts, because
            `replace` may still add them.
    """

    preset: Literal["lan", "wan", "local"] = "lan"
    name: str = field(default_factory=_GeneratedName.generate)
    bind: str = UNSET
    advertise: str | None = None
    cluster: str = "default"
    seeds: Sequence[str] = ()
    meta: Mapping[str, str] = field(default_factory=dict)
    keys: Sequence[str | bytes] = ()
    """32 bytes each, or their base64 text. The first one encrypts."""
    insecure_plaintext: bool = False
    """Allows a node without keys that other machines can reach. Anyone can then join its cluster."""
    resolve_timeout: float = 30.0
    max_meta_bytes: int = 512
    max_user_message: int = 65_536
    max_user_broadcast: int = 256
    event_buffer: int = 1_024

    # These tune the engine; see ENGINE_SETTINGS.
    probe_interval: float = UNSET
    probe_timeout: float = UNSET
    gossip_interval: float = UNSET
    indirect_checks: int = 3
    tcp_fallback_ping: bool = UNSET
    suspicion_mult: int = UNSET
    suspicion_max_mult: int = 6
    awareness_max: int = 8
    local_health: bool = True
    dynamic_suspicion: bool = True
    buddy_system: bool = True
    dead_reclaim: float = 30.0
    gossip_nodes: int = 3
    gossip_to_the_dead: float = 30.0
    retransmit_mult: int = 4
    push_pull_interval: float = UNSET
    tcp_timeout: float = 10.0

    # These are Shoal's own; see docs/tuning.md.
    watch_connections: bool = True
    restart_grace: float | str | None = None
    host_timeout: float | str | None = None

    # These are validated, but have no effect.
    expected_confirmations: int = 3
    nacks: bool = True
    reconnect_interval: float = 30.0
    rejoin_interval: float = 60.0
    join_retries: int = 3
    udp_max_payload: int = 1_400
    max_stream_frame: int = 8 * 1024 * 1024
    tcp_header_timeout: float = 1.0
    max_inbound_streams: int = 64
    max_inbound_streams_per_ip: int = 16
    max_inbound_bytes_per_ip: int | None = None
    max_members: int = 8_192
    max_new_members_per_packet: int = 1_024
    user_broadcast_queue: int = 256
    runtime_threads: int = 1

    def __post_init__(self) -> None:
        if self.preset not in PRESETS:
            raise ConfigError.about("preset", f"expected lan, wan or local, got {self.preset!r}")
        for setting in fields(self):
            value = getattr(self, setting.name)
            read = READERS.get(setting.name) or READERS[setting.type]
            is_unset = value is UNSET or (setting.name == "bind" and not value)
            try:
                value = PRESETS[self.preset][setting.name] if is_unset else read(value)
                if setting.name in POSITIVE and not value:
                    raise ValueError("must be greater than 0")
            except (TypeError, ValueError) as error:
                if setting.name not in LENIENT:
                    raise ConfigError.about(setting.name, str(error)) from None
                LOGGER.warning("ignored %s: %s", setting.name, error)
                value = setting.default
            object.__setattr__(self, setting.name, value)
        for name, problem in self._find_problems():
            raise ConfigError.about(name, problem)

    @classmethod
    def lan(cls, **settings: Any) -> Self:
        """Return the settings for one datacenter."""
        return cls(**_check_names(settings), preset="lan")

    @classmethod
    def wan(cls, **settings: Any) -> Self:
        """Return the settings for members in several regions."""
        return cls(**_check_names(settings), preset="wan")

    @classmethod
    def local(cls, **settings: Any) -> Self:
        """Return the settings for one machine."""
        return cls(**_check_names(settings), preset="local")

    def replace(self, **settings: Any) -> Self:
        """Return a copy with some settings changed."""
        preset = settings.pop("preset", self.preset)
        return replace(self, **_check_names(settings), preset=preset)

    @property
    def key_ids(self) -> list[str]:
        """The IDs of the keys, which are safe to log."""
        return [derive_key_id(values.read_key(key)).hex() for key in self.keys]

    def __repr__(self) -> str:
        shown = ("name", "bind", "cluster", "seeds", "key_ids")
        return f"Config.{self.preset}({', '.join(f'{name}={getattr(self, name)!r}' for name in shown)})"

    def claim_name(self) -> str:
        """Return the name for a node that starts now. Nodes that share a default name each get their own."""
        if isinstance(self.name, _GeneratedName):
            if self.name.free_in_pid != os.getpid():
                return str(_GeneratedName.generate())
            self.name.free_in_pid = 0
        return str(self.name)

    def convert(self, directory: Path) -> ShoalConfig:
        """Return Shoal's configuration, with all files in one directory.

        Raises:
            ConfigError: the node would be reachable from other machines without a key.
        """
        if not (self.keys or self.insecure_plaintext or is_loopback(split_host_port(self.bind, 0)[0])):
            raise ConfigError.about(
                "keys",
                "a key is required, unless bind is a loopback address: create one with "
                "`python -m shoal.kinship keygen`, or set insecure_plaintext=True to let anyone join",
            )
        defaults = {setting.name: setting.default for setting in fields(self)} | dict(PRESETS[self.preset])
        changed = {name for name in ENGINE_SETTINGS if getattr(self, name) != defaults[name]}
        changed -= {name for name in ("push_pull_interval", "awareness_max") if not getattr(self, name)}  # never off
        if changed & INTERVALS:
            changed |= INTERVALS
        tuning = {ENGINE_SETTINGS[name]: getattr(self, name) for name in changed}
        config = _TunedConfig(profile=self.preset, data_dir=directory / "node", http=None, tuning=tuning)
        for settings in self._shoal_settings().values():
            config = config.replace(**settings)
        return config.replace(key_file=directory / "cluster.key")

    def write_key_file(self, directory: Path) -> None:
        """Write the key file that `convert` names. Nodes with the same keys and `cluster` label form one cluster."""
        cluster_id = ClusterId(blake2b(self.cluster.encode(), digest_size=ULID_SIZE, person=b"kinship").digest())
        keys = list(dict.fromkeys(map(values.read_key, self.keys))) or [PUBLIC_KEY]
        keyring = Keyring.from_keys(
            cluster_id, [(len(keys) - index, key) for index, key in enumerate(keys)], 0, len(keys)
        )
        write_new_file(directory / "cluster.key", encode_key_file(keyring), 0o600)

    def _shoal_settings(self) -> dict[str, dict[str, Any]]:
        """Return Shoal's settings, grouped by the kinship setting that each comes from."""
        return {
            "name": {"name": str(self.name)},
            "bind": {"bind": self.bind},
            "advertise": {"advertise": self.advertise},
            "seeds": {"join": list(self.seeds)},
            "meta": {"tags": to_tags(self.meta)},
            "watch_connections": {"watch_connections": self.watch_connections},
            "restart_grace": {"restart_grace": self.restart_grace},
            "host_timeout": {"host_timeout": self.host_timeout},
        }

    def _find_problems(self) -> Iterator[tuple[str, str]]:
        """Yield the name of each invalid setting, with the reason."""
        for name, settings in self._shoal_settings().items():
            try:
                ShoalConfig.local(data_dir="unused", **settings)
            except ShoalConfigError as error:
                yield name, str(error).split(": ", 2)[-1]
        if self.probe_timeout >= self.probe_interval:
            yield "probe_timeout", f"must be less than probe_interval, which is {self.probe_interval:g} s"
        if self.gossip_interval > self.probe_interval:
            yield "gossip_interval", f"must not exceed probe_interval, which is {self.probe_interval:g} s"
        yield from self._find_size_problems()
        if len(set(self.keys)) > KEY_COUNT_MAX:
            yield "keys", f"Shoal supports at most {KEY_COUNT_MAX} keys"

    def _find_size_problems(self) -> Iterator[tuple[str, str]]:
        for payload, overhead, packet in SIZE_RULES:
            if getattr(self, payload) + overhead > getattr(self, packet):
                yield payload, f"must be at least {overhead} bytes less than {packet}"
        for name in COUNTS_32_BIT:
            if getattr(self, name) >= 2**32:
                yield name, "must fit in 32 bits"
        per_ip = self.max_inbound_bytes_per_ip
        if per_ip is not None and per_ip < self.max_stream_frame + FRAME_PREFIX_SIZE:
            yield "max_inbound_bytes_per_ip", f"must be at least {FRAME_PREFIX_SIZE} bytes more than max_stream_frame"
        if (size := encoded_size(self.meta)) > self.max_meta_bytes:
            yield "meta", f"is {size} bytes, which exceeds max_meta_bytes ({self.max_meta_bytes})"


def _check_names(settings: dict[str, Any]) -> dict[str, Any]:
    for name in sorted(settings.keys() - ({setting.name for setting in fields(Config)} - {"preset"})):
        raise UnknownSetting.about(name, "unknown setting")
    return settings


READERS: Mapping[object, Callable[[Any], object]] = {
    "preset": values.read_text,
    "name": lambda value: values.read_text(value) if value else _GeneratedName.generate(),
    "bind": values.read_address,
    "advertise": lambda value: None if value is None else values.read_address(value),
    "seeds": lambda value: [] if value is None else values.read_list(value, values.read_address),
    "keys": lambda value: [] if value is None else values.read_list(value, values.read_key),
    "meta": lambda value: {} if value is None else read_meta(value),
    "restart_grace": lambda value: value if value is None or isinstance(value, str) else values.read_seconds(value),
    "host_timeout": lambda value: value if value is None or isinstance(value, str) else values.read_seconds(value),
    int | None: lambda value: None if value is None else values.read_count(value),
    int: values.read_count,
    float: values.read_seconds,
    bool: values.read_switch,
    str: values.read_text,
}
"""How a setting is read, by its name or else by its type."""
