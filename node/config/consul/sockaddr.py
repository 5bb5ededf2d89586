"""Evaluates the common go-sockaddr templates, such as `{{ GetPrivateIP }}`, with this machine's interfaces.

A template is a source of addresses, followed by filters and sorts. It ends by taking the first address, or all of them.
Unlike go-sockaddr, Shoal passes over an IPv6 address that will expire if the interface has a stable one.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from shoal.node.config.consul.host_addresses import (
    HostAddress,
    default_interface,
    default_interfaces,
    keep_most_stable,
    list_addresses,
)

TEMPLATE = re.compile(r"\{\{-?([^{}]*?)-?\}\}")
_INTERFACE_IP = re.compile(r'\s*\{\{-?\s*GetInterfaceIP\s+["`]([\w.:-]+)["`]\s*-?\}\}\s*')
_WORD = re.compile(r'"[^"]*"|`[^`]*`|\||[^\s|]+')
_UNSUPPORTED = "Shoal cannot evaluate this template"

_RFC_NETWORKS = {"1918": "10.0.0.0/8|172.16.0.0/12|192.168.0.0/16", "4193": "fc00::/7", "6598": "100.64.0.0/10"}
_INTERFACE_FLAGS = frozenset({"up", "loopback", "broadcast", "multicast"})
_FORWARDABLE_FLAGS = frozenset({"forwardable", "global unicast"})
_POSITIONAL_STAGES = frozenset({"sort", "limit", "offset", "unique"})
_SORT_KEYS: dict[str, Callable[[HostAddress], Any]] = {
    "address": lambda one: (one.ip.version, one.ip.packed),
    "default": lambda one: one.interface != default_interface(),
    "name": lambda one: one.interface,
    "private": lambda one: one.ip.is_global,
    "size": lambda one: one.prefix_length,
    "type": lambda one: one.ip.version,
}


def find_interface(text: str) -> str | None:
    """Return the name in `{{ GetInterfaceIP "eth0" }}`, or None for any other text.

    It is also None if the interface has several candidates, since Shoal would not choose among them as Consul does.
    """
    found = _INTERFACE_IP.fullmatch(text)
    if found is None:
        return None
    with suppress(ValueError):
        names = {one.interface for one in list_addresses() if _has_name(one, found[1])}
        if names and found[1] not in names:  # it is a pattern, such as "eth"
            return None
        candidates = keep_most_stable(_read_source(["GetInterfaceIPs", found[1]]))
        preferred = [one for one in candidates if one.ip.version == candidates[0].ip.version]
        if len(preferred) > 1:
            return None
    return found[1]


def expand(text: str) -> list[str]:
    """Return the addresses in a text, which separates them with spaces and may contain templates.

    Raises:
        ValueError: a template is not supported, or does not select an address. The message does not quote it.
    """
    expanded = TEMPLATE.sub(lambda found: _evaluate(found[1]), text)
    if "{{" in expanded:
        raise ValueError(_UNSUPPORTED)
    if text.strip() and not expanded.strip():
        raise ValueError("its template matches no address of this machine")
    return expanded.split()


def find_candidates(pipeline: str) -> list[HostAddress]:
    """Return the distinct addresses that the text between a template's braces could select, in any order.

    Only filters rule an address out. Stages that select by position do not, because Consul may order the addresses
    differently. The result is empty if Shoal cannot evaluate the source or a filter, or does not know a stage.
    """
    source, *stages = _split(pipeline)
    try:
        found = _read_candidates(source)
        for stage in stages:
            if stage and stage[0] in _POSITIONAL_STAGES:
                continue
            if stage != ["attr", "address"]:
                found = _apply(stage, found)
    except ValueError:
        return []
    by_ip = {one.ip: one for one in found}
    return list(by_ip.values())


def _read_candidates(words: list[str]) -> list[HostAddress]:
    """Return the addresses of a source before it prefers one address or one default route."""
    match words:
        case ["GetDefaultInterfaces"]:
            names = default_interfaces()
            return [one for one in list_addresses() if one.interface in names]
        case ["GetInterfaceIP", pattern]:
            return _usable_addresses(pattern)
        case [function] if parts := re.fullmatch(r"Get(Private|Public)(IP|Interfaces)", function):
            found = _read_source([f"Get{parts[1]}IPs"])
            return [one for one in found if "up" in one.flags]
    return _read_source(words)


def _usable_addresses(pattern: str) -> list[HostAddress]:
    """Return the addresses among which `GetInterfaceIP` chooses."""
    named = [one for one in _read_source(["GetInterfaceIPs", pattern]) if not one.ip.is_link_local]
    return keep_most_stable([one for one in named if one.is_forwardable] or named)


def _evaluate(pipeline: str) -> str:
    source, *stages = _split(pipeline)
    found = _read_source(source)
    for stage in stages:
        found = _apply(stage, found)
    return " ".join(str(one.ip) for one in found)


def _split(pipeline: str) -> list[list[str]]:
    """Return the words of each stage. A bar within quotes belongs to its word."""
    stages: list[list[str]] = [[]]
    for word in _WORD.findall(pipeline):
        if word == "|":
            stages.append([])
        else:
            stages[-1].append(word.strip("`") if word.startswith("`") else word.strip('"').replace("\\\\", "\\"))
    return stages


def _read_source(words: list[str]) -> list[HostAddress]:
    everything = list_addresses()
    match words:
        case ["GetAllInterfaces"]:
            return everything
        case ["GetDefaultInterfaces"]:
            return [one for one in everything if one.interface == default_interface()]
        case ["GetInterfaceIPs", pattern]:
            return _sort([one for one in everything if _has_name(one, pattern)], "type,size")
        case ["GetInterfaceIP", pattern]:
            return _usable_addresses(pattern)[:1]
        case [function] if parts := re.fullmatch(r"Get(Private|Public)(IP|IPs|Interfaces)", function):
            found = [one for one in everything if one.is_forwardable and one.ip.is_global == (parts[1] == "Public")]
            if parts[2] == "IPs":
                return _sort(found, "type,size")
            found = _sort([one for one in found if "up" in one.flags], "default,type,size")
            return keep_most_stable(found)[:1] if parts[2] == "IP" else found
    raise ValueError(_UNSUPPORTED)


def _apply(stage: list[str], found: list[HostAddress]) -> list[HostAddress]:
    match stage:
        case ["include", "network", networks]:  # the result is in the order of the networks
            return [one for network in networks.split("|") for one in found if _matches(one, "network", network)]
        case ["include" | "exclude" as action, selector, wanted]:
            return [one for one in found if _matches(one, selector.lower(), wanted) == (action == "include")]
        case ["sort", keys]:
            return _sort(found, keys)
        case ["limit", number] if number.isdecimal():
            return keep_most_stable(found)[:1] if int(number) == 1 else found[: int(number)]
        case ["offset", number] if number.isdecimal():
            return found[int(number) :]
        case ["attr", "address"]:
            return keep_most_stable(found)[:1]
        case ["join", "address", " "]:
            return found
    raise ValueError(_UNSUPPORTED)


def _sort(found: list[HostAddress], keys: str) -> list[HostAddress]:
    """Sort by keys such as "default,-size", where a minus reverses the order."""
    if len(found) <= 1:
        return found
    ordered_keys = keys.lower().replace(" ", "").split(",")
    names = (key.lstrip("+-") for key in ordered_keys)
    first_by_address = next((name for name in names if name not in ("default", "name")), "type")
    if first_by_address != "type" and len({one.ip.version for one in found}) > 1:
        raise ValueError(_UNSUPPORTED)  # go-sockaddr defines no such order between IPv4 and IPv6
    for key in reversed(ordered_keys):
        if key.lstrip("+-") not in _SORT_KEYS:
            raise ValueError(_UNSUPPORTED)
        found = sorted(found, key=_SORT_KEYS[key.lstrip("+-")], reverse=key.startswith("-"))
    return found


def _matches(address: HostAddress, selector: str, wanted: str) -> bool:
    choices = set(wanted.lower().split("|"))
    match selector:
        case "name":
            return _has_name(address, wanted)
        case "type" if choices <= {"ip", "ipv4", "ipv6"}:
            return bool(choices & {"ip", f"ipv{address.ip.version}"})
        case "network" if all(re.fullmatch(r"[0-9a-f.:]+/\d+", one) for one in choices):
            return any(map(address.is_within, choices))
        case "rfc" | "rfcs" if choices <= _RFC_NETWORKS.keys():
            return any(_matches(address, "network", _RFC_NETWORKS[one]) for one in choices)
        case "flag" | "flags" if choices <= _INTERFACE_FLAGS | _FORWARDABLE_FLAGS:
            # An interface needs all of the flags, but a property of the address is enough by itself.
            flags = choices & _INTERFACE_FLAGS
            has_flags = bool(flags) and flags <= address.flags
            return has_flags or (address.is_forwardable and bool(choices & _FORWARDABLE_FLAGS))
    raise ValueError(_UNSUPPORTED)


def _has_name(address: HostAddress, pattern: str) -> bool:
    if "[:" in pattern:  # a POSIX class, which Python would read as something else
        raise ValueError(_UNSUPPORTED)
    try:
        return re.search(pattern, address.interface) is not None
    except re.error:
        raise ValueError(_UNSUPPORTED) from None
