"""Requests through `shoal.httpx` and `shoal.httpx2`, to real servers."""

import asyncio
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from shoal.discovery.routing import CONNECT_TIMEOUTS_MAX, REPEATS_MAX
from shoal.httpx import AsyncTransport, Transport
from tests.shoal.discovery.callers import URL
from tests.support.certificate import make_certificate

pytestmark = pytest.mark.slow

AS_LAST_RESORT = {"weights": {"passing": 1, "warning": 0}, "checks": {"ttl": "1h", "status": "warning"}}
needs_dropped_syns = pytest.mark.skipif(sys.platform != "linux", reason="a full backlog is silent only on Linux")


def test_requests_are_spread_and_keep_the_name_as_their_host(caller, serve):
    first, second = serve(), serve()
    assert set(caller.send(*[URL] * 40)) == {first.port, second.port}
    assert set(first.requests) == {("GET", "web.service.consul", b"")}


def test_path_and_query_arrive_as_they_would_without_the_transport(caller, serve):
    server = serve()
    path = "a%2Fb/é c?x=1&y=%26#fragment"
    caller.send(URL + path, f"http://127.0.0.1:{server.port}/{path}")
    assert server.paths == ["/a%2Fb/%C3%A9%20c?x=1&y=%26"] * 2


def test_other_urls_pass_through_and_a_port_in_the_url_wins(caller, serve):
    serve()
    other = serve("other")
    urls = f"http://127.0.0.1:{other.port}/", f"http://web.service.consul:{other.port}/"
    assert caller.send(*urls) == [other.port] * 2


def test_post_goes_to_another_instance_if_it_cannot_connect(caller, cluster, serve, add_dead):
    add_dead()
    cluster.register("web", 80, id="malformed", address="[not an address")
    server = serve(**AS_LAST_RESORT)
    assert caller.send(URL, method="POST", content=b"order") == [server.port]
    assert server.requests == [("POST", "web.service.consul", b"order")]


@needs_dropped_syns
def test_dead_host_costs_the_short_timeout(caller, serve, add_dead):
    add_dead(is_silent=True)
    server = serve(**AS_LAST_RESORT)
    assert caller.send(URL, timeout=None, connect_timeout=0.1) == [server.port]


@needs_dropped_syns
def test_caller_that_reaches_nobody_gives_up(caller, serve, add_dead):
    for _ in range(CONNECT_TIMEOUTS_MAX):
        add_dead(is_silent=True)
    server = serve(**AS_LAST_RESORT)
    error, second = caller.send(URL, URL, timeout=caller.library.Timeout(5, connect=2), connect_timeout=0.1)
    assert isinstance(error, caller.library.ConnectTimeout)
    assert second == server.port


def test_instance_that_misses_the_short_timeout_gets_the_callers(cluster, serve, add_dead):
    """A stalled event loop makes even a healthy instance miss it."""
    add_dead()
    server = serve()

    async def stall(event, _):
        if event == "connection.connect_tcp.started":
            asyncio.get_running_loop().call_soon(time.sleep, 0.1)

    async def send():
        async with httpx.AsyncClient(transport=AsyncTransport(cluster, connect_timeout=0.05)) as http:
            return (await http.get(URL, extensions={"trace": stall})).json()

    assert asyncio.run(send()) == server.port


def test_request_waits_for_an_instance_that_has_only_just_gone(cluster, serve):
    server = serve()
    with httpx.Client(transport=Transport(cluster)) as http, ThreadPoolExecutor() as pool:
        http.get(URL)
        cluster.deregister(f"web-{server.port}")
        time.sleep(0.1)
        waiting = pool.submit(http.get, URL)
        time.sleep(0.1)
        cluster.register("web", server.port)
        assert waiting.result().json() == server.port


@pytest.mark.parametrize("fault", ["dies before the headers", "dies before the body"])
def test_safe_request_is_repeated_and_the_instance_avoided(caller, serve, fault):
    broken = serve(fault=fault)
    sound = serve(**AS_LAST_RESORT)
    assert caller.send(URL, URL, URL) == [sound.port] * 3
    assert len(broken.requests) == 1


@pytest.mark.parametrize("method", ["POST", "PUT"])
def test_unsafe_request_that_may_have_arrived_is_not_repeated(caller, serve, method):
    broken = serve(fault="dies before the headers")
    sound = serve(**AS_LAST_RESORT)
    [error] = caller.send(URL, method=method, content=b"order")
    assert isinstance(error, caller.library.RemoteProtocolError)
    assert (len(broken.requests), sound.requests) == (1, [])


def test_request_that_crashes_servers_does_not_reach_them_all(caller, serve):
    servers = [serve(fault="dies before the headers") for _ in range(5)]
    caller.send(URL)
    assert sum(len(server.requests) for server in servers) == 1 + REPEATS_MAX


def test_timeout_is_the_callers_and_requests_go_elsewhere_after_two(caller, serve):
    serve(fault="hangs")
    sound = serve(**AS_LAST_RESORT)
    *errors, third = caller.send(URL, URL, URL, timeout=caller.library.Timeout(5, read=0.3))
    assert all(isinstance(error, caller.library.ReadTimeout) for error in errors)
    assert third == sound.port


def test_errors_say_why(caller, add_dead):
    add_dead()
    unreachable, absent = caller.send(URL, "http://_db._primary.query.consul/")
    assert isinstance(unreachable, caller.library.ConnectError)
    assert isinstance(absent, caller.library.ConnectError)
    assert "no instance of web.service.consul could be reached" in str(unreachable)
    assert "'db' has no healthy instance with the tag 'primary' in any datacenter" in str(absent)


def test_tls_verifies_each_name_even_at_the_same_address(caller, cluster, serve, tmp_path):
    certificate = make_certificate(tmp_path, "DNS:web.service.consul")
    server = serve(certificate=certificate)
    cluster.register("bank", server.port)
    context = ssl.create_default_context(cafile=certificate[0])
    port, error = caller.send("https://web.service.consul/", "https://bank.service.consul/", verify=context)
    assert port == server.port
    assert "not valid for 'bank.service.consul'" in str(error)
