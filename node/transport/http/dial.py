"""Opens TCP connections, accepting the same addresses as Go's net.Dial.

An address is `host:port`. An empty host means this machine, the port may be a service name, and an IPv6 address needs
brackets. Forms that only the system's resolver reads as an IP address (`127.1`, `0x7f.0.0.1`) are unknown hosts.
"""

import os
import re
import socket
from contextlib import suppress
from ipaddress import IPv6Address
from typing import Final

import trio

from shoal.node.process.inherited import close_in_children
from shoal.node.runtime.host import run_in_thread
from shoal.node.runtime.shortage import NoThread, find_shortage
from shoal.node.transport.http.lookups import isolated_lookups
from shoal.protocol.address import PORT_MAX, format_host_port
from shoal.protocol.error import first_error
from shoal.protocol.url_mask import mask_url

LOOPBACK: Final = ("127.0.0.1", "::1")
"""Tried in this order if the host is empty."""
NAME_LENGTH_MAX: Final = 253
"""The length of a domain name without its trailing dot."""
_ADDRESS: Final = re.compile(r"(?:\[([^\[\]]*)\]|([^:\[\]]*)):([^:\[\]]*)")
_LABEL: Final = re.compile(r"[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?\Z")
_QUAD: Final = re.compile(r"[0-9]{1,9}(?:\.[0-9]{1,9}){3}\Z")
_SERVICES: Final = {"domain": 53, "ftp": 21, "http": 80, "https": 443, "smtp": 25, "ssh": 22, "telnet": 23}
"""Service names that work without /etc/services, which containers often lack."""
REASON_LENGTH_MAX = 500
_CONNECTING = "Error connecting to"
"""The prefix that Trio puts before the operating system's message."""


class DialError(Exception):
    """A connection could not be opened. The message is part of a check's output."""


async def dial(address: str) -> trio.SocketStream:
    """Connect over IPv4 or IPv6.

    Raises:
        DialError: the address is malformed, its name is unknown, or nothing accepts the connection.
    """
    try:
        host, port_text = split_address(address)
        port = await _read_port(port_text)
        hosts = _hosts_to_try(host)
    except ValueError as error:
        raise DialError(f"dial tcp: {error}") from None
    for tried in hosts:
        try:
            with isolated_lookups():
                stream = await trio.open_tcp_stream(tried, port)
        except (socket.gaierror, NoThread) as error:
            reason = f"dial tcp: lookup {host}: {reason_of(error)}"
        except UnicodeError:
            reason = f"dial tcp: lookup {host}: no such host"
        except (OSError, ValueError) as error:
            reason = f"dial tcp {format_host_port(tried if host else '', port)}: connect: {reason_of(error)}"
        else:
            close_in_children(stream.socket)
            return stream
    raise DialError(reason)


def reason_of(error: BaseException) -> str:
    """Return a short, lowercase reason for a connection error, as Go would print it. A shortage is named as such."""
    error = first_error(error)  # a group if every address of the name failed
    if shortage := find_shortage(error):
        return shortage
    cause = error.__cause__
    if isinstance(error, OSError) and error.errno is None and cause is not None:
        return reason_of(cause)
    if isinstance(error, socket.gaierror) and error.errno != socket.EAI_AGAIN:
        return "no such host"
    if isinstance(error, trio.BrokenResourceError):
        return reason_of(cause) if cause is not None else "connection broken"
    if isinstance(error, OSError) and error.strerror:
        text = error.strerror
        if error.errno and text.startswith(_CONNECTING):
            text = os.strerror(error.errno)
        return text[:1].lower() + text[1:]
    return str(error)[:REASON_LENGTH_MAX] or type(error).__name__


def split_address(text: str) -> tuple[str, str]:
    """Split `host:port` or `[host]:port`, like Go's net.SplitHostPort. Raises ValueError for anything else."""
    match = _ADDRESS.fullmatch(text)
    shown = mask_url(text)
    if match is None or shown != text:  # later errors would quote a URL's secrets as the host or the port
        raise ValueError(f"address {shown}: expected host:port, or [host]:port for IPv6")
    return match[1] or match[2] or "", match[3]


def join_address(host: str, port: str) -> str:
    """Return `host:port`, with brackets around a host that has a colon or a zone."""
    return f"[{host}]:{port}" if ":" in host or "%" in host else f"{host}:{port}"


def encode_host(host: str) -> str:
    """Encode a host name with IDNA, or return it unchanged if that fails.

    Python's codec maps characters as Go does. It takes quadratic time, so overlong names are not attempted.
    """
    if host.isascii() or len(host) > NAME_LENGTH_MAX:
        return host
    try:
        return host.encode("idna").decode()
    except UnicodeError:
        return host


async def _read_port(text: str) -> int:
    number = text[1:] if text[:1] in ("+", "-") else text
    if number and not (number.isascii() and number.isdigit()):
        return await _find_service(text)
    digits = number.lstrip("0") or "0"
    if len(digits) > len(str(PORT_MAX)) or int(digits) > PORT_MAX or (text.startswith("-") and digits != "0"):
        raise ValueError(f"address {text}: invalid port")
    return int(digits)


async def _find_service(name: str) -> int:
    port = _SERVICES.get(name.lower())
    if port is not None:
        return port
    try:
        return await run_in_thread(socket.getservbyname, name.lower(), "tcp")
    except (OSError, ValueError):  # ValueError: characters that no service name has
        raise ValueError(f"address tcp/{name}: unknown port") from None


def _hosts_to_try(text: str) -> tuple[str, ...]:
    """Normalize a host. Raises ValueError unless it is empty, an IP address or a plausible domain name."""
    if not text:
        return LOOPBACK
    if _QUAD.match(text) and max(numbers := [int(number) for number in text.split(".")]) <= 255:
        return (".".join(map(str, numbers)),)  # leading zeros do not mean octal
    with suppress(ValueError):
        address = IPv6Address(text)
        return (text if address.is_link_local or address.is_multicast else text.partition("%")[0],)
    name = text.removesuffix(".")
    if len(name) <= NAME_LENGTH_MAX and all(map(_LABEL.match, name.split("."))) and name.strip("0123456789."):
        try:
            socket.inet_aton(name)
        except OSError:
            return (text,)
    raise ValueError(f"lookup {text}: no such host")
