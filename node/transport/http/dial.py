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
from shoal.protocol.address import NAME_LENGTH_MAX, PORT_MAX, check_host, format_host_port, suggest_loopback
from shoal.protocol.error import first_error
from shoal.protocol.escape import fit
from shoal.protocol.url_mask import mask_url

LOOPBACK: Final = ("127.0.0.1", "::1")
"""Tried in this order if the host is empty."""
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
    return fit(str(error), REASON_LENGTH_MAX) or type(error).__name__


def split_address(text: str) -> tuple[str, str]:
    """Split `host:port` or `[host]:port`, like Go's net.SplitHostPort. Raises ValueError for anything else."""
    match = _ADDRESS.fullmatch(text)
    shown = mask_url(text)
    if match is None or shown != text:  # later errors would quote a URL's secrets as the host or the port
        raise ValueError(f"address {shown}: expected host:port, or [host]:port for IPv6{_advice(text)}")
    return match[1] or match[2] or "", match[3]


def join_address(host: str, port: str) -> str:
    """Return `host:port`, with brackets around a host that has a colon or a zone."""
    return f"[{host}]:{port}" if ":" in host or "%" in host else f"{host}:{port}"


def is_unusable_number(host: str) -> bool:
    """Return whether `dial` rejects a host because only the system's resolver would read it as an IP address."""
    try:
        check_host(host)
    except ValueError:
        return not _read_quad(host)
    return False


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
    except OSError, ValueError:  # ValueError: characters that no service name has
        raise ValueError(f"address tcp/{name}: unknown port") from None


def _hosts_to_try(text: str) -> tuple[str, ...]:
    """Normalize a host. Raises ValueError unless it is empty, an IP address or a plausible domain name."""
    if not text:
        return LOOPBACK
    if quad := _read_quad(text):
        return (quad,)
    with suppress(ValueError):
        address = IPv6Address(text)
        return (text if address.is_link_local or address.is_multicast else text.partition("%")[0],)
    name = text.removesuffix(".")
    is_plausible = len(name) <= NAME_LENGTH_MAX and all(map(_LABEL.match, name.split(".")))
    if is_plausible and name.strip("0123456789.") and not is_unusable_number(name):
        return (text,)
    raise ValueError(f"lookup {text}: no such host{_advice(text)}")


def _read_quad(text: str) -> str:
    """Normalize four decimal numbers, or return "" for any other text. As in Go, leading zeros do not mean octal."""
    if _QUAD.match(text) and max(numbers := [int(number) for number in text.split(".")]) <= 255:
        return ".".join(map(str, numbers))
    return ""


def _advice(text: str) -> str:
    advice = suggest_loopback(text)
    return f" ({advice})" if advice else ""
