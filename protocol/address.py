"""IP addresses with ports: parsing, formatting and normalization."""

import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple, Self, override

from shoal.protocol.characters import is_printable
from shoal.protocol.escape import truncate
from shoal.protocol.ulid import MemberId
from shoal.protocol.url_mask import mask_if_url

PORT_MAX = 65_535
PORT_LENGTH_MAX = 5
QUOTED_LENGTH_MAX = 300
"""Characters of the input in an error message: enough for the longest host name and a port."""
NAME_LENGTH_MAX = 253
"""The length of a domain name without its trailing dot."""

_C_INTEGER = re.compile(r"(0x[0-9a-f]+)|(0[0-7]*)|[1-9][0-9]{0,9}", re.IGNORECASE)
"""Hexadecimal, octal or decimal."""


class Address(NamedTuple):
    """An IP address as text and a port; `str()` gives "10.0.0.1:7946" or "[fd00::1]:7946"."""

    host: str
    port: int

    def __str__(self) -> str:
        return format_host_port(self.host, self.port)

    def packed_host(self) -> bytes:
        """Return the 4 or 16 bytes of the IP address."""
        return ip_address(self.host).packed

    @property
    def is_dialable(self) -> bool:
        """Whether other members can connect to it, so that it also tells its member from all others."""
        return True

    @property
    def gateways(self) -> tuple[MemberId, ...]:
        """The members that forward traffic to an address that is not dialable."""
        return ()


class PrivateAddress(Address):
    """The address of a dial-only member, which is valid only on that member's own network.

    Two devices behind different routers may both have 192.168.1.20:7946, and so may a server. Whoever dialed that
    address would reach the wrong host, and whoever compared it would take one member for another. A private address
    therefore equals only an address of the same member, and the transport sends its traffic to the gateways. Code that
    reads `host` alone must check `is_dialable` itself.

    The gateways are not compared, because a member that changes them has not moved.
    """

    _owner: MemberId
    _gateways: tuple[MemberId, ...]

    @classmethod
    def of(cls, owner: MemberId, local: Address, gateways: tuple[MemberId, ...] = ()) -> Self:
        """Return the address of a member that has the address `local` on its own network."""
        address = cls(*local)
        address._owner = owner
        address._gateways = gateways
        return address

    @property
    @override
    def is_dialable(self) -> bool:
        return False

    @property
    @override
    def gateways(self) -> tuple[MemberId, ...]:
        return self._gateways

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PrivateAddress) and (self._owner, *self) == (other._owner, *other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash((self._owner, *self))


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
        ValueError: the host is missing or invalid (see `check_host`), the port is out of range, or there is neither a
            port nor a default.
    """
    host, port_text = _split(text.strip())
    if not host:
        raise ValueError(f"{_quote(text)} has no host")
    resembles_url = any(char in text for char in "/@?#")
    if resembles_url or not is_printable(host) or " " in host:
        raise ValueError(f"{_quote(text)} is not host:port")
    check_host(host, has_port=bool(port_text))
    if not port_text:
        if default_port is None:
            raise ValueError(f"{_quote(text)} has no port: use host:port")
        return host, default_port
    if not _is_port(port_text):
        raise ValueError(f"invalid port {port_text[:16]!r}: must be 0 to {PORT_MAX}")
    return host, int(port_text)


def check_host(host: str, *, has_port: bool = False) -> None:
    """Reject a number that the system's resolver would read as an IPv4 address, such as `8500`, `0x7f` or `10.1`.

    Someone who writes `8500` means a port, but the connection, and any token in it, would go to 0.0.33.52. Larger
    numbers are ordinary names to the resolver, and stay valid: a container's ID may have no letters.

    Args:
        host: without brackets or a port.
        has_port: whether a port was written after it, or cannot be. The number is then not offered as a port.

    Raises:
        ValueError: the host is such a number.
    """
    address = _read_like_inet_aton(encode_host(host))
    if address is None or str(address) == encode_host(host):
        return
    if not has_port and (advice := suggest_loopback(host)):
        raise ValueError(f"{_quote(host)} is not a host: {advice}")
    raise ValueError(
        f"{_quote(host)} is not a host, and would be read as {address}: "
        "write a name, or an IP address as four decimal numbers without leading zeros"
    )


def suggest_loopback(text: str) -> str:
    """Return advice for a port that was written in place of an address, or "" for any other text."""
    if _is_port(text) and int(text):
        return f"for that port on this machine, write 127.0.0.1:{int(text)}"
    return ""


def encode_host(host: str) -> str:
    """Encode a host name with IDNA, as the socket module does, or return it unchanged if that fails.

    Python's codec maps characters as Go does. It takes quadratic time, so overlong names are not attempted.
    """
    if not host.isascii() and len(host) <= NAME_LENGTH_MAX:
        with suppress(UnicodeError):
            return host.encode("idna").decode()
    return host


def _read_like_inet_aton(host: str) -> IPv4Address | None:
    """Read one to four numbers with dots between them. Each is a byte, except the last, which fills the rest."""
    numbers = []
    for part in host.split(".", 3):
        found = _C_INTEGER.fullmatch(part)
        if found is None:
            return None
        numbers.append(int(part, 16 if found[1] else 8 if found[2] else 10))
    *leading, last = numbers
    try:
        return IPv4Address(bytes(leading) + last.to_bytes(4 - len(leading), "big"))
    except ValueError, OverflowError:
        return None


def _is_port(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= PORT_LENGTH_MAX and int(text) <= PORT_MAX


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
