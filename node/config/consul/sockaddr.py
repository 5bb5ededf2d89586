"""Evaluates the common go-sockaddr templates, such as `{{ GetPrivateIP }}`, with this machine's interfaces.

A template is a source of addresses, followed by filters. The sort order of go-sockaddr is not reproduced, so a template
that picks the first of several addresses is rejected.
"""

import re
import shlex
from fnmatch import fnmatchcase
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from socket import AF_INET, AF_INET6
from typing import NamedTuple

import psutil

TEMPLATE = re.compile(r"\{\{-?([^{}]*?)-?\}\}")
_INTERFACE_IP = re.compile(r'\s*\{\{-?\s*GetInterfaceIP\s+["`]([\w.:-]+)["`]\s*-?\}\}\s*')
_UNSUPPORTED = "Shoal cannot evaluate this template"


class _Entry(NamedTuple):
    interface: str
    ip: IPv4Address | IPv6Address


def find_interface(text: str) -> str | None:
    """Return the name in `{{ GetInterfaceIP "eth0" }}`, or None for any other text."""
    found = _INTERFACE_IP.fullmatch(text)
    return found[1] if found else None


def expand(text: str) -> list[str]:
    """Return the addresses in a text, which separates them with spaces and may contain templates.

    Raises:
        ValueError: a template is not supported, or does not select an address. The message does not quote it.
    """
    expanded = TEMPLATE.sub(lambda found: _evaluate(found[1]), text)
    if "{{" in expanded:
        raise ValueError(_UNSUPPORTED)
    return expanded.split()


def _evaluate(pipeline: str) -> str:
    source, *stages = (shlex.split(stage.replace("`", "'")) for stage in pipeline.split("|"))
    entries = _read_source(source)
    is_joined = source in (["GetPrivateIPs"], ["GetPublicIPs"])
    for stage in stages:
        match stage:
            case ["include" | "exclude" as action, selector, wanted]:
                entries = [one for one in entries if _matches(one, selector, wanted) == (action == "include")]
            case ["join", "address", " "]:
                is_joined = True
            case ["limit", "1"] if len(entries) <= 1:
                pass
            case ["attr", "address"] | ["sort", _]:
                pass
            case _:
                raise ValueError(_UNSUPPORTED)
    if not entries or (len(entries) > 1 and not is_joined):
        raise ValueError(f"its template matches {len(entries)} addresses of this machine")
    return " ".join(str(entry.ip) for entry in entries)


def _read_source(words: list[str]) -> list[_Entry]:
    entries = _list_addresses()
    match words:
        case ["GetAllInterfaces"]:
            return entries
        case ["GetPrivateIP" | "GetPrivateIPs" | "GetPrivateInterfaces"]:
            return [one for one in entries if not (one.ip.is_global or one.ip.is_loopback)]
        case ["GetPublicIP" | "GetPublicIPs" | "GetPublicInterfaces"]:
            return [one for one in entries if one.ip.is_global]
        case ["GetInterfaceIP", name]:
            return sorted((one for one in entries if one.interface == name), key=lambda one: one.ip.version)[:1]
    raise ValueError(_UNSUPPORTED)


def _list_addresses() -> list[_Entry]:
    try:
        interfaces = psutil.net_if_addrs()
    except OSError as error:
        raise ValueError(f"the network interfaces cannot be listed ({error.strerror})") from None
    entries = [
        _Entry(name, ip_address(one.address))
        for name, addresses in interfaces.items()
        for one in addresses
        if one.family in (AF_INET, AF_INET6)
    ]
    return [entry for entry in entries if not entry.ip.is_link_local]


def _matches(entry: _Entry, selector: str, wanted: str) -> bool:
    if selector == "type" and wanted.lower() in ("ipv4", "ipv6"):
        return wanted.lower() == f"ipv{entry.ip.version}"
    if selector == "network" and re.fullmatch(r"[0-9a-fA-F.:]+/\d+", wanted):
        return entry.ip in ip_network(wanted, strict=False)
    if selector == "name" and (name := re.fullmatch(r"(\^?)([\w-]+)(?:\.\*)?(\$?)", wanted)):
        is_anchored_end = name[3] and ".*" not in wanted
        return fnmatchcase(entry.interface, ("" if name[1] else "*") + name[2] + ("" if is_anchored_end else "*"))
    raise ValueError(_UNSUPPORTED)
