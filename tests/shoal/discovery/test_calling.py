"""Calls that meet slow routes, tracing, short-lived clients and an agent that stops."""

import errno
import logging
import socket
import threading
from collections import Counter

import httpx
import pytest
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import shoal
from shoal.client import exchange
from shoal.client.deadline import Deadline
from shoal.discovery import follower
from shoal.httpx import Transport
from tests.shoal.discovery.callers import URL, Caller
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.slow


def test_slow_requests_do_not_concentrate_the_load(cluster, serve):
    for _ in range(4):
        serve()
    with httpx.Client(transport=Transport(cluster)) as http:
        for _ in range(3):
            with pytest.raises(httpx.ReadTimeout):
                http.get(URL + "slow", timeout=httpx.Timeout(5, read=0.02))
        shares = Counter(http.get(URL).text for _ in range(40))
    assert max(shares.values()) <= 18


def test_request_that_breaks_connections_does_not_concentrate_the_load(caller, serve):
    for _ in range(4):
        serve()
    error, *ports = caller.send(URL + "crash", *[URL] * 20)
    assert isinstance(error, caller.library.TransportError)
    assert len(set(ports)) >= 3


@pytest.mark.parametrize("loop", ["sync", "asyncio", "trio"])
def test_caller_without_free_ports_does_not_concentrate_its_load(cluster, serve, monkeypatch, loop):
    ports = {serve().port for _ in range(4)}
    failed = []
    connect = socket.socket.connect

    def connect_or_fail(sock, address):
        if address[1] in ports and len(failed) < 3:
            failed.append(address)
            raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")
        connect(sock, address)

    monkeypatch.setattr(socket.socket, "connect", connect_or_fail)
    assert len(set(Caller("httpx", loop, cluster).send(*[URL] * 20))) >= 3
    assert len(failed) == 3


@pytest.mark.parametrize("loop", ["sync", "asyncio"])
def test_opentelemetry_traces_the_whole_url(cluster, serve, loop):
    server = serve()
    spans = InMemorySpanExporter()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    instrumentor = HTTPXClientInstrumentor()
    instrumentor.instrument(tracer_provider=provider)
    try:
        Caller("httpx", loop, cluster).send(URL + "orders/7?full=1")
    finally:
        instrumentor.uninstrument()
    [span] = spans.get_finished_spans()
    url = span.attributes.get("url.full") or span.attributes["http.url"]
    assert url == f"http://127.0.0.1:{server.port}/orders/7?full=1"


@pytest.mark.parametrize("library", ["httpx", "httpx2"])
def test_wrapper_of_the_librarys_transport_sees_the_whole_url(cluster, monkeypatch, library):
    caller = Caller(library, "sync", cluster)
    seen = []

    def respond(_, request):
        seen.append(request.url)
        return caller.library.Response(200, text="0")

    monkeypatch.setattr(caller.library.HTTPTransport, "handle_request", respond)
    cluster.register("web", 8001, address="::1")
    caller.send(URL + "a%2Fb/é?x=%26")
    assert seen == [caller.library.URL("http://[::1]:8001/a%2Fb/é?x=%26")]


def test_closing_a_client_does_not_probe_the_agent(cluster, serve, monkeypatch):
    serve("brief")
    probes = []
    readers = []
    watch = Deadline.watch
    monkeypatch.setattr(exchange, "speaks_tls", lambda *address: probes.append(address))
    monkeypatch.setattr(Deadline, "watch", lambda *arguments: readers.append(watch(*arguments)))
    with httpx.Client(transport=Transport(shoal.Client(cluster.http_url))) as http:
        http.get("http://brief.service.consul/")
        wait_until("the blocking query has been sent", lambda: len(readers) >= 2)
        [thread] = [one for one in threading.enumerate() if one.name == "shoal brief.service.consul"]
    wait_until("the watch has ended", lambda: not thread.is_alive())
    assert probes == []


def test_agent_that_stops_for_good_is_reported_once_and_in_errors(cluster, source, serve, caplog, monkeypatch):
    def warnings():
        return [one for one in caplog.records if one.name == "shoal.discovery" and one.levelno == logging.WARNING]

    monkeypatch.setattr(follower, "RETRY_PAUSE_S", 0.02)
    server = serve()
    with httpx.Client(transport=Transport(source), headers={"Connection": "close"}) as http:
        http.get(URL)
        cluster.close()
        wait_until("it warns", warnings, 10)
        hold_for(0.2, "it warns only once", lambda: len(warnings()) == 1)
        assert http.get(URL).json() == server.port
        with pytest.raises(httpx.RemoteProtocolError, match="the list may be outdated"):
            http.get(URL + "crash")
        server.close()
        with pytest.raises(httpx.ConnectError, match="the list may be outdated"):
            http.get(URL)


def test_error_that_the_caller_is_handling_does_not_change_a_retry(cluster, serve, add_dead):
    """It becomes the context of the transport's own errors."""
    serve()
    add_dead()
    error = ValueError()
    with httpx.Client(transport=Transport(cluster)) as http:
        try:
            raise error from error
        except ValueError:
            assert [http.get(URL).status_code for _ in range(10)] == [200] * 10
