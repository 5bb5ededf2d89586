"""What crosses the network when another machine's address has no scheme, or the wrong one."""

import asyncio
import socket
import ssl
from contextlib import contextmanager, suppress
from threading import Thread

import pytest
from click.testing import CliRunner

from shoal.cli.ui import ui
from shoal.client.async_client import AsyncClient
from shoal.client.error import UnreachableError
from shoal.client.http import Client
from shoal.protocol.address import format_host_port
from tests.support.certificate import make_certificate
from tests.support.needs import with_ipv6
from tests.support.other_machine import IPV4, IPV6, private_network

SECRET = "correct-horse-battery"
NAMES = {"agent.test": IPV4, "myself.test": "127.0.0.1"}
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
HANDSHAKE = b"\x16"


@pytest.fixture(autouse=True)
def _network(monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest: resolve(NAMES.get(host, host), *rest))
    with private_network():
        yield


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    return make_certificate(tmp_path_factory.mktemp("scheme"), f"IP:{IPV4},IP:{IPV6},DNS:agent.test")


class Listener:
    """Records what arrives in cleartext and what arrives over TLS. It responds to plain requests even if it has TLS."""

    def __init__(self, on_handshake):
        self.on_handshake = on_handshake
        self.address = ""
        self.handshake_count = 0
        self.cleartext = b""
        self.decrypted = b""

    def serve(self, server):
        with suppress(OSError):
            while True:
                with server.accept()[0] as connection, suppress(OSError):
                    if connection.recv(1, socket.MSG_PEEK) == HANDSHAKE:
                        self.handshake_count += 1
                        self.on_handshake(self, connection)
                    else:
                        self.cleartext += respond(connection)


def respond(connection):
    """Respond to one request, and return all that the client sent."""
    received = connection.recv(65_536)
    with suppress(OSError):
        connection.sendall(OK)
        while more := connection.recv(65_536):
            received += more
    return received


def tls(pair, *, asks_clients=False, only_name=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair)
    if only_name:
        context.sni_callback = lambda _, name, __: (
            None if name == only_name else ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
        )
    if asks_clients:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(pair[0])

    def accept(listener, connection):
        with context.wrap_socket(connection, server_side=True) as secured:
            listener.decrypted += respond(secured)

    return accept


def plain(_, connection):
    connection.recv(65_536)
    connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")


def hang_up(_, connection):
    connection.recv(65_536)


def reset(_, connection):
    """Closing with unread data sends a reset."""


def stay_silent(_, connection):
    while connection.recv(65_536):
        pass


def alert(_, connection):
    connection.recv(65_536)
    connection.sendall(bytes([21, 3, 3, 0, 2, 2, 40]))


def malformed_handshake(_, connection):
    connection.recv(65_536)
    connection.sendall(bytes([22, 3, 3, 0, 4, 99, 0, 0, 0]))


@contextmanager
def listen(on_handshake, host=IPV4, port=0):
    """Yield a listener, whose records are complete after the block."""
    listener = Listener(on_handshake)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((NAMES.get(host, host), port), family=family) as server:
        listener.address = format_host_port(host, server.getsockname()[1])
        thread = Thread(target=listener.serve, args=(server,), daemon=True)
        thread.start()
        try:
            yield listener
        finally:
            server.shutdown(socket.SHUT_RDWR)
            thread.join(10)


HOSTS = [IPV4, with_ipv6(IPV6), "agent.test"]


@pytest.mark.parametrize("host", HOSTS)
def test_ca_file_means_tls(pair, host):
    with listen(tls(pair), host) as agent:
        environ = {"SHOAL_HTTP_ADDR": agent.address, "SHOAL_TOKEN": SECRET, "SHOAL_CA_FILE": str(pair[0])}
        client = Client.from_environ(environ)
        assert client.url == f"https://{agent.address}"
        assert client.get("/x") == {}
    assert SECRET.encode() in agent.decrypted
    assert agent.cleartext == b""


def test_port_defaults_to_the_agents(pair):
    with listen(tls(pair), port=4646):
        assert Client(IPV4, ca_file=pair[0]).get("/x") == {}


def test_client_certificate_is_presented(pair):
    with listen(tls(pair, asks_clients=True)) as agent:
        assert Client(agent.address, SECRET, None, pair[0], *pair).get("/x") == {}
    assert agent.cleartext == b""


@pytest.mark.parametrize("option", ["ca_file", "client_cert"])
def test_tls_files_rule_out_plain_http(pair, option):
    files = {"ca_file": pair[0]} if option == "ca_file" else {"client_cert": pair[0], "client_key": pair[1]}
    with listen(plain) as agent, pytest.raises(UnreachableError, match="does not speak TLS"):
        Client(agent.address, SECRET, **files).get("/x")
    assert agent.cleartext == b""


REQUESTS = {
    "token": lambda address: Client(address, SECRET).get("/x"),
    "body": lambda address: Client(address).call("POST", "/x", body={"key": SECRET}),
    "stream": lambda address: list(Client(address, SECRET).events("/x")),
    "async": lambda address: asyncio.run(AsyncClient(address, SECRET).members()),
}


@pytest.mark.parametrize("host", HOSTS)
@pytest.mark.parametrize("kind", REQUESTS)
def test_unverified_tls_listener_gets_nothing(pair, host, kind):
    with listen(tls(pair), host) as agent, pytest.raises(UnreachableError, match="--ca-file"):
        REQUESTS[kind](agent.address)
    assert agent.cleartext == agent.decrypted == b""


@pytest.mark.parametrize("has_ca", [False, True])
@pytest.mark.parametrize("on_handshake", [hang_up, reset, stay_silent, alert, malformed_handshake])
def test_failed_handshake_never_leads_to_cleartext(pair, on_handshake, has_ca):
    with listen(on_handshake) as agent, pytest.raises(UnreachableError) as raised:
        Client(agent.address, SECRET, 0.1, pair[0] if has_ca else None).get("/x")
    assert agent.cleartext == b""
    assert "use http://" not in str(raised.value)


def test_proxy_that_serves_only_its_names_is_not_taken_for_plain_http(pair):
    with listen(tls(pair, only_name="agent.test")) as proxy:
        with pytest.raises(UnreachableError, match="connect with a name that it serves"):
            Client(f"https://{proxy.address}", SECRET, ca_file=pair[0]).get("/x")
        assert Client(f"https://{proxy.address.replace(IPV4, 'agent.test')}", SECRET, ca_file=pair[0]).get("/x") == {}


def test_client_notices_that_its_agent_has_turned_tls_on(pair):
    with listen(plain) as agent:
        client = Client(agent.address, "first")
        client.get("/x")
        client.token = SECRET
        for agent.on_handshake in (tls(pair), plain):
            with pytest.raises(UnreachableError):
                client.get("/x")
    assert SECRET.encode() not in agent.cleartext


def test_dashboard_link_has_the_scheme_that_was_found(pair, monkeypatch):
    context = ssl.create_default_context(cafile=pair[0])
    monkeypatch.setattr("shoal.client.exchange.trust", lambda *_: context)  # as if the system trusted the certificate
    with listen(tls(pair)) as agent:
        assert CliRunner().invoke(ui, ["--http", agent.address]).stdout == f"https://{agent.address}/ui/\n"


@pytest.mark.parametrize("host", HOSTS)
def test_plain_agent_gets_the_token(host):
    with listen(plain, host) as agent:
        assert Client(agent.address, SECRET).get("/x") == {}
    assert SECRET.encode() in agent.cleartext
    assert f"Host: {agent.address}".encode() in agent.cleartext


@pytest.mark.parametrize("host", HOSTS)
@pytest.mark.parametrize("kind", ["token", "stream", "async"])
def test_explicit_http_sends_no_token_to_a_tls_port(pair, host, kind):
    with listen(tls(pair), host) as agent, pytest.raises(UnreachableError, match="speaks TLS: use https://"):
        REQUESTS[kind](f"http://{agent.address}")
    assert agent.cleartext == agent.decrypted == b""


def test_explicit_http_is_tested_until_a_token_may_be_sent(pair):
    with listen(tls(pair)) as agent:
        client = Client(f"http://{agent.address}")
        assert (client.get("/x"), agent.handshake_count) == ({}, 0)
        client.token = SECRET
        for _ in range(2):
            with pytest.raises(UnreachableError, match="speaks TLS"):
                client.get("/x")
    assert SECRET.encode() not in agent.cleartext


@pytest.mark.parametrize("on_handshake", [plain, hang_up, reset, pytest.param(stay_silent, marks=pytest.mark.slow)])
def test_explicit_http_is_obeyed_after_one_test(pair, on_handshake):
    with listen(on_handshake) as proxy:
        client = Client(f"http://{proxy.address}", SECRET, 4.0, pair[0])
        assert client.get("/x") == client.get("/x") == {}
    assert (proxy.handshake_count, proxy.cleartext.count(SECRET.encode())) == (1, 2)


@pytest.mark.parametrize("host", ["127.0.0.1", "myself.test"])
def test_explicit_http_on_loopback_is_not_tested(host):
    with listen(plain, host) as agent:
        assert Client(f"http://{agent.address}", SECRET).get("/x") == {}
    assert agent.handshake_count == 0


@pytest.mark.parametrize("has_ca", [False, True])
@pytest.mark.parametrize("host", ["127.0.0.1", with_ipv6("::1"), "0.0.0.0", "myself.test"])
def test_loopback_stays_plain(pair, host, has_ca):
    with listen(tls(pair), host) as agent:
        client = Client(agent.address, SECRET, ca_file=pair[0] if has_ca else None)
        assert client.get("/x") == {}
        assert client.url == f"http://{agent.address}"
