"""The advertised address for a bound one, and the addresses behind a name."""

import errno
import socket
from typing import Any

import pytest

from shoal.node.runtime.sockets import describe_bind_error
from shoal.node.transport import resolver
from shoal.node.transport.resolver import (
    RESOLVED_MAX,
    NoSuchName,
    Resolver,
    advertise_address,
    default_route_host,
    is_own_host,
    is_wildcard,
)
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest


def _answer_with(hosts: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the system's resolver by a list of answers."""

    def getaddrinfo(host: str, port: int, **_: Any) -> Any:
        host.encode("idna")
        if not hosts:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_DGRAM, 17, "", (found, port)) for found in hosts]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


@pytest.mark.parametrize(
    ("bound", "advertise", "expected"),
    [
        (Address("10.0.0.1", 7000), None, Address("10.0.0.1", 7000)),
        (Address("0.0.0.0", 7000), Address("192.0.2.7", 0), Address("192.0.2.7", 7000)),
        (Address("::", 7000), Address("2001:db8::7", 9000), Address("2001:db8::7", 9000)),
        (Address("127.0.0.1", 7000), Address("192.0.2.7", 9), Address("192.0.2.7", 9)),
        (Address("::", 7000), Address("192.0.2.7", 0), Address("192.0.2.7", 7000)),
        (Address("::1", 7000), None, Address("::1", 7000)),
        (Address("fe80::1%eth0", 7000), Address("2001:db8::7", 0), Address("2001:db8::7", 7000)),
    ],
)
def test_advertise_prefers_the_configured_address(bound: Address, advertise: Address | None, expected: Address) -> None:
    """A configured address is advertised, with the bound port for port 0; else the bound address."""
    assert advertise_address(bound, advertise) == expected


@pytest.mark.parametrize("host", ["0.0.0.0", "::"])
def test_advertise_of_a_wildcard_is_the_default_route(host: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Bound to a wildcard, the node advertises the default route's address of the same IP version."""
    monkeypatch.setattr(resolver, "default_route_host", {4: "10.1.2.3", 6: "fd00::3"}.get)
    assert advertise_address(Address(host, 7), None) == Address("10.1.2.3" if host == "0.0.0.0" else "fd00::3", 7)


@pytest.mark.parametrize(
    ("advertise", "sentence"), [(None, "use --advertise"), (Address("0.0.0.0", 1), "not an address")]
)
def test_advertise_without_a_reachable_address_is_rejected(
    advertise: Address | None, sentence: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resolver, "default_route_host", lambda version: None)
    with pytest.raises(InvalidRequest, match=sentence):
        advertise_address(Address("0.0.0.0", 7), advertise)


@pytest.mark.parametrize(
    ("bound", "advertise", "sentence"),
    [
        ("0.0.0.0", "2001:db8::7", r"--bind 0.0.0.0 listens only on IPv4; use --bind \[::\]:7 to listen on both"),
        ("10.0.0.1", "2001:db8::7", "listens only on IPv4"),
        ("2001:db8::1", "10.0.0.1", "listens only on IPv6"),
        ("::1", "127.0.0.1", "listens only on IPv6"),
        ("::", "fe80::1", "link-local"),
        ("fe80::1%eth0", None, "fe80::1%eth0 is link-local"),
        ("::", "::", "not an address that other members can reach"),
    ],
)
def test_advertise_rejects_a_link_local_address_or_an_unbound_ip_version(
    bound: str, advertise: str | None, sentence: str
) -> None:
    with pytest.raises(InvalidRequest, match=sentence):
        advertise_address(Address(bound, 7), Address(advertise, 0) if advertise else None)


def test_dual_stack_bind_advertises_ipv4_without_an_ipv6_route(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resolver, "default_route_host", {4: "10.1.2.3"}.get)
    assert advertise_address(Address("::", 7), None) == Address("10.1.2.3", 7)


@pytest.mark.parametrize("version", [4, 6])
def test_default_route_host_has_the_requested_ip_version_or_is_none(version: int) -> None:
    host = default_route_host(version)
    assert host is None or not is_wildcard(Address(host, 0))


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("127.0.0.1", Address("127.0.0.1", 7946)),
        ("[::1]:9", Address("::1", 9)),
        ("2001:db8:0::1", Address("2001:db8::1", 7946)),
        ("[::ffff:127.0.0.1]:9", Address("127.0.0.1", 9)),
    ],
)
async def test_resolve_returns_ip_addresses_unchanged(text: str, found: Address) -> None:
    assert await Resolver().resolve(text, 7946) == [found]


@pytest.mark.slow
async def test_resolve_deduplicates_and_caps_addresses_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    _answer_with([f"10.{n // 512}.{n // 2 % 256}.1" for n in range(10_000)], monkeypatch)
    found = await Resolver().resolve("pods.example:99", 1)
    assert found == [Address(f"10.{n // 256}.{n % 256}.1", 99) for n in range(RESOLVED_MAX)]


@pytest.mark.parametrize(
    ("code", "is_nobody"),
    [(socket.EAI_NONAME, True), (socket.EAI_NODATA, True), (socket.EAI_AGAIN, False), (socket.EAI_FAIL, False)],
)
async def test_resolve_distinguishes_no_such_name_from_no_answer(
    code: int, is_nobody: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def getaddrinfo(*_: Any, **__: Any) -> Any:
        raise socket.gaierror(code, "the resolver's reason")

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    with pytest.raises(InvalidRequest, match="the resolver's reason") as refused:
        await Resolver().resolve("n1.example", 7946)
    assert isinstance(refused.value, NoSuchName) is is_nobody


def test_own_hosts_are_known() -> None:
    """Loopback is an address of this machine, and a documentation address is not."""
    assert is_own_host("127.0.0.1")
    assert not is_own_host("192.0.2.1")


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("nobody.example", "the name 'nobody.example' cannot be resolved: Name or service not known"),
        ("x" * 70 + ".example", "cannot be resolved"),
        ("a:b", "invalid port 'b'"),
        ("", "has no host"),
        ("http://x", "not host:port"),
    ],
)
async def test_resolve_rejects_invalid_and_unknown_names(
    text: str, sentence: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    _answer_with([], monkeypatch)
    with pytest.raises(InvalidRequest, match=sentence):
        await Resolver().resolve(text, 7946)


def test_bind_error_names_the_address_and_a_remedy() -> None:
    with socket.socket() as first, socket.socket() as second:
        first.bind(("127.0.0.1", 0))
        address = Address("127.0.0.1", first.getsockname()[1])
        with pytest.raises(OSError, match="in use") as refused:
            second.bind(address)
    sentence = describe_bind_error(refused.value, address, "gossip")
    assert sentence.startswith(f"gossip cannot listen on {address}: the port is in use")
    assert "needs its zone" in describe_bind_error(OSError(errno.EINVAL, "x"), Address("fe80::1", 7), "gossip")
    assert "dual-stack sockets" in describe_bind_error(OSError(errno.EINVAL, "x"), Address("::", 7), "gossip")
    assert "no such address" in describe_bind_error(OSError(errno.EADDRNOTAVAIL, "x"), address, "HTTP")
    assert describe_bind_error(OSError(errno.EMFILE, "Too many open files"), address, "HTTP").endswith(
        "Too many open files"
    )


async def test_resolve_rejects_a_long_name_without_a_lookup(monkeypatch: pytest.MonkeyPatch) -> None:
    """Anyone can request a join, and Python takes five seconds to encode a name of 3,500 characters."""
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: pytest.fail("it was asked"))
    with pytest.raises(InvalidRequest, match="not a host name"):
        await Resolver().resolve("\u4e00" * (resolver.HOST_LENGTH_MAX + 1), 1)


@pytest.mark.parametrize(
    ("peers", "expected"),
    [
        ((), "::"),
        (("[fd00::1]:7946", "10.0.0.1:7946"), "::"),
        (("10.0.0.1:7946",), "0.0.0.0"),
        (("10.0.0.1", "srv+seeds.test", "file:/etc/seeds"), "0.0.0.0"),
        (("seed.test",), "::"),
    ],
)
def test_member_of_an_ipv4_cluster_waits_for_its_ipv4_route(monkeypatch, peers, expected) -> None:
    """Early in a boot, IPv6 may be up while DHCP is not."""
    monkeypatch.setattr(resolver, "default_route_host", {6: "fd00::3"}.get)
    assert resolver.default_bind_host(None, peers) == expected
