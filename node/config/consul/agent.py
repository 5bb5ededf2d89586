"""Translates the settings of a Consul agent."""

import re
from collections.abc import Mapping
from functools import partial
from pathlib import PurePath
from typing import Any

from shoal.node.config.advertised import choose_as_consul, keep_advertised
from shoal.node.config.consul.access import translate_access
from shoal.node.config.consul.candidates import report_candidates, report_interface_candidates
from shoal.node.config.consul.checks import translate_check_tls
from shoal.node.config.consul.defaults import translate_defaults
from shoal.node.config.consul.files import ConsulConfig
from shoal.node.config.consul.keys import NO_COUNTERPART, TOP_LEVEL
from shoal.node.config.consul.services import translate_definitions
from shoal.node.config.consul.sockaddr import expand, find_interface
from shoal.node.config.text import quote_value
from shoal.node.config.translation import Translation, complete_address, is_seed_source
from shoal.node.runtime.suggestion import suggest
from shoal.protocol.address import PORT_MAX

GOSSIP_PORT = 8301

_SAME_VALUE = {
    "node_name": "name",
    "datacenter": "datacenter",
    "log_json": "log_json",
    "leave_on_terminate": "leave_on_terminate",
    "rejoin_after_leave": "rejoin_after_leave",
    "reconnect_timeout": "reap_after",
    "enable_script_checks": "enable_script_checks",
    "enable_local_script_checks": "enable_local_script_checks",
    "check_update_interval": "check_update_interval",
    "dns_config.node_ttl": "dns_node_ttl",
    "dns_config.soa.min_ttl": "dns_negative_ttl",
    "dns_config.only_passing": "dns_only_passing",
    "dns_config.a_record_limit": "dns_a_record_limit",
    "dns_config.enable_truncate": "dns_truncate",
}
_WILDCARD_VERSIONS = {"0.0.0.0": 4, "::": 6, "[::]": 6}
_PLAIN_ADDRESS = re.compile(r"(?:[\w.-]+/)?[\w.:\[\]-]+")
"""Anything else in a list of seeds may contain a credential, and is never quoted."""


def translate_consul(consul: ConsulConfig) -> Translation:
    """Return the Shoal settings for the result of `read_consul_files`."""
    result = Translation()
    values = {path: value for path, value in consul.values.items() if value != ""}
    _translate_simple(values, result)
    _translate_gossip(values, result)
    _translate_names(values, result)
    translate_access(consul, result)
    if "encrypt" in values:
        result.require_key("encrypt: Consul's key cannot be reused.")
    else:
        result.require_key("encrypt is not set, but Shoal needs a key.")
    translate_check_tls(consul, result)
    _advise_on_scripts(values, result)
    if "advertise_reconnect_timeout" in values:
        result.pending["ephemeral"] = True
        result.notes.append(
            "advertise_reconnect_timeout: if this host comes and goes, uncomment `ephemeral`. Its failure then raises "
            "no alert, and it is forgotten after five minutes."
        )
    translate_definitions(consul, result)
    translate_defaults(consul, result)
    _list_others(["server", *consul.others] if values.get("server") else consul.others, result)
    if "watches" in consul.others:
        result.require_drop_in("watches")
    return result


def _translate_simple(values: Mapping[str, Any], result: Translation) -> None:
    for source, key in _SAME_VALUE.items():
        if source in values:
            result.set(source, key, values[source])
    if level := values.get("log_level", "").lower():
        result.set("log_level", "log_level", "debug" if level == "trace" else level)
    if values.get("disable_coordinates"):
        result.set("disable_coordinates", "coordinates", False)
    if "data_dir" in values:  # a directory of its own, so that Consul's state survives for a rollback
        result.set("data_dir", "data_dir", str(PurePath(values["data_dir"], "shoal")))
        result.notes.append("data_dir: Shoal uses a subdirectory. Change it if Shoal runs as another user.")
    for key, value in values.get("node_meta", {}).items():
        source = f"node_meta: {quote_value(key)}"
        if key == "region":  # a reserved tag
            result.set(source, "region", value)
        else:
            result.set(source, "tags", result.settings.get("tags", {}) | {key: value})


def _advise_on_scripts(values: Mapping[str, Any], result: Translation) -> None:
    if values.get("enable_script_checks"):
        result.notes.append(
            "enable_script_checks: as in Consul, any client that can register a check can run programs. If your "
            "scripts are all in files, use `enable_local_script_checks` instead."
        )
        result.require_drop_in("enable_script_checks")
    elif values.get("enable_local_script_checks"):
        result.require_drop_in("enable_local_script_checks")


def _translate_gossip(values: Mapping[str, Any], result: Translation) -> None:
    """Write out the ports, because Shoal's default differs. Like Consul, a node joins at its own port by default."""
    port = values.get("ports.serf_lan", GOSSIP_PORT)
    if not 0 < port <= PORT_MAX:
        result.notes.append(f"ports.serf_lan was left out: it is not between 1 and {PORT_MAX}.")
        port = GOSSIP_PORT
    source = "serf_lan" if "serf_lan" in values else "bind_addr"
    _set_host(source, "bind", values.get(source, "0.0.0.0"), port, result)
    if "bind" not in result.settings:  # the default would listen on every interface
        result.settings["bind"] = f"127.0.0.1:{port}"
        result.notes.append(f"{source}: `bind` was set to loopback. Change it to an IP address or interface name.")
    if "advertise_addr" in values:
        _set_host("advertise_addr", "advertise", values["advertise_addr"], port, result)
        if "advertise" not in result.settings:
            result.notes.append("advertise_addr: set `advertise`, or the node may advertise another address.")
    else:
        _advertise_bind_addr(values, port, result)
    for key in ("start_join", "retry_join"):
        for number, seed in enumerate(values.get(key, ()), 1):
            _add_seed(f"{key}: entry {number}", seed, port, result)


def _advertise_bind_addr(values: Mapping[str, Any], port: int, result: Translation) -> None:
    """Consul derives its address from `bind_addr`, even if `serf_lan` makes it listen elsewhere."""
    text = values.get("bind_addr", "0.0.0.0")
    if version := _WILDCARD_VERSIONS.get(text.strip()):
        keep_advertised(result, "bind_addr", "Consul", partial(choose_as_consul, version), port)
    elif values.get("serf_lan", text) != text:
        _set_host("bind_addr", "advertise", text, port, result)
    if values.get("serf_lan", text) not in (text, *_WILDCARD_VERSIONS):
        result.notes.append("serf_lan: the node listens only there. Check that its advertised address leads to it.")


def _set_host(source: str, key: str, text: str, port: int, result: Translation) -> None:
    if interface := find_interface(text):
        result.settings[key] = f"{interface}:{port}"  # even if it is absent: the agent may run on another machine
        report_interface_candidates(source, key, interface, result)
        return
    try:
        hosts = expand(text)
    except ValueError as error:
        result.notes.append(f"{source} was left out: {error}.")
        report_candidates(source, key, text, result, is_used=False)
        return
    result.set(source, key, complete_address(" ".join(hosts).removeprefix("[").removesuffix("]"), port))
    is_used = key in result.settings
    if is_used and "{{" in text:
        result.notes.append(f"{source}: the template was replaced with the current address of this machine.")
    report_candidates(source, key, text, result, is_used=is_used)


def _add_seed(source: str, seed: str, port: int, result: Translation) -> None:
    address = seed.strip().rpartition("/")[2]  # Consul allows NAME/ADDRESS
    if "provider=" in seed:
        result.notes.append(
            f"{source} was left out. Instead of cloud auto-join, add `exec:COMMAND` to `join`, with a command that "
            f"prints the addresses and port {port}."
        )
        result.require_drop_in("cloud auto-join")
    elif (
        is_seed_source(seed) or is_seed_source(address) or not _PLAIN_ADDRESS.fullmatch(address) or " " in seed.strip()
    ):
        result.notes.append(f"{source} was left out. It is not an address or a host name.")
        report_candidates(source, "join", seed, result, is_used=False)
    else:
        result.add(source, "join", [complete_address(address, port)])


def _translate_names(values: Mapping[str, Any], result: Translation) -> None:
    """Translate the DNS settings that are lists in Shoal."""
    if "domain" in values or "alt_domain" in values:
        result.add("domain", "dns_domains", [values.get("domain", "consul")])
    if "alt_domain" in values:
        result.add("alt_domain", "dns_domains", [values["alt_domain"]])
    ttls = values.get("dns_config.service_ttl", {})
    result.add("dns_config.service_ttl", "dns_service_ttls", (f"{name}={ttl}" for name, ttl in ttls.items()))
    for recursor in dict.fromkeys(values.get("recursors", ())):
        before = result.settings.get("dns_recursors")
        try:
            result.add("recursors", "dns_recursors", expand(recursor))
        except ValueError as error:
            result.notes.append(f"recursors: an entry was left out: {error}.")
        is_used = result.settings.get("dns_recursors") != before
        report_candidates("recursors", "dns_recursors", recursor, result, is_used=is_used)


def _list_others(paths: list[str], result: Translation) -> None:
    """Add one note for the settings that share their advice, and one for each unknown key."""
    by_advice: dict[str, list[str]] = {}
    for path in dict.fromkeys(paths):
        blocks = (path.rsplit(".", depth)[0] for depth in range(path.count(".") + 1))
        if advice := next((NO_COUNTERPART[block] for block in blocks if block in NO_COUNTERPART), None):
            by_advice.setdefault(advice, []).append(quote_value(path).strip("'"))
        else:
            result.notes.append(f"{quote_value(path)} is not a known Consul setting{suggest(path, TOP_LEVEL) or '.'}")
    for advice, names in by_advice.items():
        result.notes.append(f"{', '.join(names)} {'has' if len(names) == 1 else 'have'} no counterpart. {advice}")
