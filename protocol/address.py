"""IP addresses with ports: parsing, formatting and normalization."""

from collections.abc import Iterable
from ipaddress import IPv6Address, ip_address
from typing import NamedTuple

from shoal.protocol.characters import is_printable
from shoal.protocol.escape import truncate
from shoal.protocol.url_mask import mask_if_url

PORT_MAX = 65_535
PORT_LENGTH_MAX = 5
QUOTED_LENGTH_MAX = 300
"""Characters of the input in an error message: enough for the longest host name and a port."""


class Address(NamedTuple):
    """An IP address as text and a port; `str()` gives "10.0.0.1:7946" or "[fd00::1]:7946"."""

    host: str
    port: int

    def __str__(self) -> str:
        return format_host_port(self.host, self.port)

    def packed_host(self) -> bytes:
        """Return the 4 or 16 bytes of the IP address."""
        return ip_address(self.host).packed


class AddressList(Address):
    """The first address of a listener that has several. `each_address` returns them all.

    It prints and compares as that first address, so code that expects a single one keeps working. The others travel in
    the value and not in a field beside it, so that replacing a listener's address replaces all of them.
    """

    others: tuple[Address, ...] = ()


def each_address(listener: Address | None) -> tuple[Address, ...]:
    """Return all the addresses of a listener, or none if it is off."""
    if isinstance(listener, AddressList):
        return (Address(*listener), *listener.others)
    return () if listener is None else (listener,)


def join_addresses(listeners: Iterable[Address]) -> Address:
    """Return one value for the addresses of one or more listeners. This is the inverse of `each_address`."""
    first, *others = (address for listener in listeners for address in each_address(listener))
    if not others:
        return first
    joined = AddressList(*first)
    joined.others = tuple(others)
    return joined


def canonical_host(text: str) -> str:
    """Return the canonical form of an IP address. For example, "::ffff:10.0.0.1" becomes "10.0.0.1".

    Raises:
        ValueError: the text is not an IP address.
    """
    ip = ip_address(text)
    return str((ip.ipv4_mapped if isinstance(ip, IPv6Address) else None) or ip)


def pack_host(text: str) -> bytes:
    """Return the 4 or 16 bytes of an IP address in its canonical form.

    The result is empty for any other text, and for an address with a zone, which is only valid on one machine.
    """
    try:
        ip = ip_address(text)
    except ValueError:
        return b""
    if isinstance(ip, IPv6Address):
        return b"" if ip.scope_id else (ip.ipv4_mapped or ip).packed
    return ip.packed


def is_loopback(host: str) -> bool:
    """Return whether a host is "localhost" or a loopback IP address. Names are not resolved."""
    try:
        return ip_address(canonical_host(host)).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def format_host_port(host: str, port: int) -> str:
    """Join host and port; an IPv6 address gets brackets unless it has them already."""
    return f"[{host}]:{port}" if ":" in host and not host.startswith("[") else f"{host}:{port}"


def split_host_port(text: str, default_port: int | None = None) -> tuple[str, int]:
    """Split "host:port", "[v6]:port", "host" or a bare IPv6 address. The host may be a DNS name.

    Raises:
        ValueError: the host is missing or invalid, the port is out of range, or there is neither a port nor a default.
    """
    host, port_text = _split(text.strip())
    if not host:
        raise ValueError(f"{_quote(text)} has no host")
    resembles_url = any(char in text for char in "/@?#")
    if resembles_url or not is_printable(host) or " " in host:
        raise ValueError(f"{_quote(text)} is not host:port")
    if not port_text:
        if default_port is None:
            raise ValueError(f"{_quote(text)} has no port: use host:port")
        return host, default_port
    is_number = port_text.isascii() and port_text.isdigit() and len(port_text) <= PORT_LENGTH_MAX
    if not is_number or int(port_text) > PORT_MAX:
        raise ValueError(f"invalid port {port_text[:16]!r}: must be 0 to {PORT_MAX}")
    return host, int(port_text)


def _quote(text: str) -> str:
    return repr(truncate(mask_if_url(text, hide_path=True), QUOTED_LENGTH_MAX))


def _split(text: str) -> tuple[str, str]:
    if text.startswith("["):
        host, bracket, rest = text[1:].partition("]")
        if not bracket or (rest and not rest.startswith(":")):
            raise ValueError(f"{_quote(text)} is not [address]:port")
        _check_ipv6(host, text)
        return host, rest[1:]
    if text.count(":") > 1:  # a bare IPv6 address
        _check_ipv6(text, text)
        return text, ""
    host, _, port = text.partition(":")
    return host, port


def _check_ipv6(host: str, text: str) -> None:
    try:
        IPv6Address(host)
    except ValueError:
        raise ValueError(f"{_quote(text)} is not host:port or [address]:port") from None


def parse_address(text: str, default_port: int | None = None) -> Address:
    """Parse an IP address with a port.

    Raises:
        ValueError: as for `split_host_port`, or the host is not an IP address.
    """
    host, port = split_host_port(text, default_port)
    return Address(canonical_host(host), port)
