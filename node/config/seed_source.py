"""The syntax of seeds that stand for a list of other seeds: `file:PATH` and `srv+NAME[@SERVER]`."""

import re
from dataclasses import dataclass
from pathlib import Path

from shoal.node.config.text import quote_value, read_path
from shoal.protocol.address import Address, parse_address

DNS_PORT = 53
_DNS_NAME = re.compile(r"(?=.{1,254}\Z)(?:[\w-]{1,63}\.)*[\w-]{1,63}\.?", re.ASCII)


@dataclass(frozen=True, slots=True)
class SrvName:
    """A name whose SRV records list seeds."""

    name: str
    server: Address | None
    """The DNS server to query, or None for those in resolv.conf."""


def parse_source(seed: str) -> Path | SrvName | None:
    """Return the file or SRV name in a seed, or None for an ordinary seed. `file:7946` is a host and a port.

    Raises:
        ValueError: the path, the name or the server is invalid.
    """
    if seed.startswith("file:") and not (path := seed.removeprefix("file:")).isdecimal():
        return read_path(path)
    if not seed.startswith("srv+"):
        return None
    name, at, server = seed.removeprefix("srv+").partition("@")
    if not _DNS_NAME.fullmatch(name):
        raise ValueError(f"{quote_value(seed)} is not srv+NAME: use a DNS name without a port")
    try:
        return SrvName(name, parse_address(server, DNS_PORT) if at else None)
    except ValueError:
        raise ValueError(f"{quote_value(seed)} is not srv+NAME@SERVER: write the server as IP or IP:PORT") from None
