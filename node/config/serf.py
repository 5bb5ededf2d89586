"""Translates a Serf agent's JSON configuration to TOML, for `shoal config import`.

Secrets appear neither in the TOML nor in a note or an error.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from shoal.node.config.config import BY_KEY
from shoal.node.config.handler_spec import parse_spec
from shoal.node.config.parse import ConfigError, has_shape, parse_duration, read_value
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT, Kind, show_value
from shoal.node.config.text import quote_value
from shoal.node.config.translation import Translation, complete_address, is_seed_source
from shoal.node.runtime.suggestion import suggest
from shoal.protocol.address import is_loopback, split_host_port
from shoal.protocol.catalog.fields import kind_of, replace_surrogates
lazy from shoal.node.config.advertised import keep_advertised_by_serf  # an agent does not need psutil
lazy from shoal.node.config.consul.candidates import report_serf_interface  # an agent does not need psutil

SERF_RPC = "127.0.0.1:7373"
"""Serf serves its RPC here by default, while Shoal's is off."""
SERF_REAP_AFTER = "24h"

TRANSLATED: dict[str, type] = {
    "node_name": str, "bind": str, "advertise": str, "profile": str, "log_level": str, "role": str, "tags": dict,
    "start_join": list, "retry_join": list, "snapshot_path": str, "rejoin_after_leave": bool,
    "leave_on_terminate": bool, "disable_coordinates": bool, "reconnect_timeout": str, "tombstone_timeout": str,
    "rpc_addr": str, "rpc_auth": str, "event_handlers": list, "encrypt_key": str, "keyring_file": str,
    "interface": str, "discover": str,
}  # fmt: skip
"""Serf's settings that have a counterpart, with their types."""
NO_COUNTERPART = {
    key: advice
    for keys, advice in {
        "retry_interval retry_max_attempts": "Shoal retries the addresses in `join` until one responds.",
        "tags_file": "Copy its tags into this file. Later changes are saved in the data directory.",
        "protocol": "Shoal has its own protocol versions, and negotiates them.",
        "replay_on_join": "Handlers do not receive events from before the join.",
        "user_event_size_limit query_size_limit query_response_size_limit": "The protocol fixes the size limits.",
        "skip_leave_on_interrupt": "SIGINT always leaves the cluster. Send SIGTERM to stop without leaving.",
        "enable_syslog syslog_facility": "Shoal logs to standard error, which systemd forwards to the journal.",
        "statsd_addr statsite_addr": "Scrape /metrics with Prometheus instead.",
        "reconnect_interval broadcast_timeout disable_name_resolution enable_compression validate_node_names": (
            "Shoal does not need it."
        ),
    }.items()
    for key in keys.split()
}
SERF_ONLY = frozenset({
    "bind", "advertise", "profile", "role", "tags", "tags_file", "snapshot_path", "tombstone_timeout", "rpc_addr",
    "rpc_auth", "event_handlers", "encrypt_key", "keyring_file", "replay_on_join", "discover", "interface",
    "retry_max_attempts",
})  # fmt: skip
"""Keys that tell Serf's files from Consul's, which also have `node_name`, `retry_join` and others."""
_TYPE_NAMES = {str: "a string", bool: "true or false", list: "a list of strings", dict: "an object of strings"}
_RESERVED_TAGS = {"dc": "datacenter", "region": "region"}


def find_serf_keys(text: str) -> set[str]:
    """Return the keys of a JSON object if Serf would accept all of them, or else an empty set."""
    with suppress(ValueError, RecursionError):
        if isinstance(values := json.loads(text), dict):
            keys = {key.lower() for key in values}
            if keys <= TRANSLATED.keys() | NO_COUNTERPART.keys():
                return keys
    return set()


def read_serf_files(texts: Mapping[Path, str]) -> dict[str, Any]:
    """Parse and merge files as Serf does: keys ignore case, lists and tags add up, and an empty value sets nothing.

    Raises:
        ConfigError: a file is not a JSON object, or a value has the wrong type.
    """
    merged: dict[str, Any] = {}
    for file, text in texts.items():
        try:
            values = json.loads(text)
        except (ValueError, RecursionError) as error:
            raise ConfigError(f"in {file}: invalid JSON: {error}") from None
        if not isinstance(values, dict):
            raise ConfigError(f"in {file}: not a JSON object with Serf's settings")
        for name, value in values.items():
            key = name.lower()
            if key not in TRANSLATED:
                merged[key] = None
            elif value is not None and not has_shape(value, TRANSLATED[key]):
                found = _describe_wrong(value, TRANSLATED[key])
                raise ConfigError(f"in {file}: {key} must be {_TYPE_NAMES[TRANSLATED[key]]}, {found}")
            elif value and isinstance(value, list):
                merged[key] = merged.get(key, []) + value
            elif value and isinstance(value, dict):
                merged[key] = merged.get(key, {}) | value
            elif value:
                merged[key] = value
    return merged


def _describe_wrong(value: Any, expected: type) -> str:
    """Name the type of a wrong value or item. The value itself may be a secret."""
    if not isinstance(value, expected):
        return f"not {kind_of(value)}"
    items: Any = value.values() if isinstance(value, dict) else value
    return f"but it contains {kind_of(next(item for item in items if not isinstance(item, str)))}"


class SerfTranslation(Translation):
    """The Shoal settings for the result of `read_serf_files`."""

    def __init__(self, serf: Mapping[str, Any]) -> None:
        super().__init__()
        self._serf = serf
        self._translate_simple()
        self._translate_addresses()
        self._translate_discover()
        self._translate_tags()
        self._translate_timeouts()
        self._translate_key()
        self._translate_rpc()
        self._translate_handlers()
        for key in serf:
            if key in NO_COUNTERPART:
                self.notes.append(f"{key} has no counterpart. {NO_COUNTERPART[key]}")
            elif key not in TRANSLATED:
                self.notes.append(f"{quote_value(key)} is not a Serf setting{suggest(key, TRANSLATED) or '.'}")

    def _translate_simple(self) -> None:
        serf = self._serf
        if "node_name" in serf:
            self.set("node_name", "name", serf["node_name"])
        for key in ("profile", "rejoin_after_leave", "leave_on_terminate"):
            if key in serf:
                self.set(key, key, serf[key])
        if level := serf.get("log_level", "").lower():
            self.set("log_level", "log_level", "debug" if level == "trace" else level)
        if "disable_coordinates" in serf:
            self.set("disable_coordinates", "coordinates", False)
        if "snapshot_path" in serf:  # a directory of its own, so that the snapshot survives for a rollback
            self.set("snapshot_path", "data_dir", serf["snapshot_path"] + ".shoal")

    def _translate_addresses(self) -> None:
        """Write out the ports: by default, Serf advertises 7946 and joins at its own port. Shoal does the reverse."""
        for key in ("bind", "advertise"):
            if key in self._serf:
                self.set(key, key, complete_address(self._serf[key], DEFAULT_GOSSIP_PORT))
        host, port = split_host_port(self.settings.get("bind", "0.0.0.0"), DEFAULT_GOSSIP_PORT)
        if "interface" in self._serf:
            if host in ("0.0.0.0", "::"):  # Serf only checks that any other address belongs to the interface
                self._bind_interface(self._serf["interface"], port)
        elif "bind" in self._serf and "bind" not in self.settings:
            self.notes.append("bind is not set, so the node will listen on every interface. Set it to an IP address.")
        elif host == "0.0.0.0" and "advertise" not in self._serf:
            keep_advertised_by_serf(self, port)
        if "advertise" in self._serf and "advertise" not in self.settings:
            self.notes.append("advertise is not set, so the node may advertise another address than Serf does.")
        port = port or DEFAULT_GOSSIP_PORT
        for key in ("start_join", "retry_join"):
            for number, seed in enumerate(self._serf.get(key, ()), 1):
                address = seed.rpartition("/")[2]  # Serf allows NAME/ADDRESS
                if is_seed_source(seed) or is_seed_source(address):  # not quoted: a command may contain a secret
                    self.notes.append(
                        f"{key}: entry {number} was left out. It is not an address, and Shoal would treat it as a "
                        "command, file or SRV name (`exec:`, `file:`, `srv+`). If you want that, add it to `join`."
                    )
                else:
                    self.add(key, "join", [complete_address(address, port)])

    def _translate_discover(self) -> None:
        if "discover" in self._serf:
            self.set("discover", "discover", self._serf["discover"])
        if "discover" in self.settings:
            self.notes.append("discover needs Shoal's `discover` extra, and finds only Shoal nodes.")

    def _bind_interface(self, name: str, port: int) -> None:
        """Bind to an interface even if this machine lacks it: without `bind`, the node would listen on all of them."""
        bind = self.settings["bind"] = f"{replace_surrogates(name)}:{port}"
        try:
            read_value(BY_KEY["bind"], bind, "interface")
        except ConfigError:
            self.notes.append(
                f"interface {quote_value(name)} was copied to `bind`, but cannot be used on this machine. The agent "
                "starts only where that interface has an IP address."
            )
        report_serf_interface(name, self)

    def _translate_tags(self) -> None:
        tags = self._serf.get("tags", {}) | ({"role": self._serf["role"]} if "role" in self._serf else {})
        for key, value in tags.items():
            source = f"tags: {quote_value(key)}"
            if key in _RESERVED_TAGS:
                self.set(source, _RESERVED_TAGS[key], value)
            else:
                self.set(source, "tags", self.settings.get("tags", {}) | {key: value})

    def _translate_timeouts(self) -> None:
        keys = ("reconnect_timeout", "tombstone_timeout")
        if not self._serf.keys() & keys:
            return
        source = " and ".join(keys)
        try:
            seconds = {parse_duration(self._serf.get(key, SERF_REAP_AFTER)) for key in keys}
        except ValueError as error:
            self.notes.append(f"{source} were left out: {error}.")
            return
        self.set(source, "reap_after", show_value(Kind.DURATION, float(max(seconds))))
        if len(seconds) > 1:
            self.notes.append(
                f"{source} differ. `reap_after` covers both failed and left members, so it was set to the longer of "
                "the two."
            )

    def _translate_handlers(self) -> None:
        self.add("event_handlers", "event_handlers", self._serf.get("event_handlers", ()))
        handlers = read_value(BY_KEY["event_handlers"], self.settings.get("event_handlers", []), "event_handlers")
        if any(parse_spec(handler).script for handler in handlers):
            self.require_drop_in("event_handlers")

    def _translate_key(self) -> None:
        given = " and ".join(key for key in ("encrypt_key", "keyring_file") if key in self._serf)
        reason = (
            f"{given}: Serf's keys cannot be reused." if given else "encrypt_key is not set, but Shoal needs a key."
        )
        self.require_key(reason)

    def _translate_rpc(self) -> None:
        """Turn the RPC on, unless it needs a secret: it must never end up less protected than it was."""
        self.set("rpc_addr", "rpc", complete_address(self._serf.get("rpc_addr", SERF_RPC), 7373))
        if "rpc" not in self.settings:
            return
        if "rpc_auth" in self._serf:
            reason = "rpc_auth is a secret and was not copied. Write it"
        elif not is_loopback(read_value(BY_KEY["rpc"], self.settings["rpc"], "rpc_addr").host):
            reason = "rpc_addr is not a loopback address, so Shoal requires a secret. Write one"
        else:
            return
        self.pending |= {"rpc": self.settings.pop("rpc"), "rpc_auth_file": "/etc/shoal/rpc.secret"}
        self.notes.append(
            f"{reason} to /etc/shoal/rpc.secret with mode 600, and uncomment `rpc` and `rpc_auth_file`. The RPC is off "
            "until then."
        )
