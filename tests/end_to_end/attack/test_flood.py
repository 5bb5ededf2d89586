"""Floods: noise, half-open handshakes, oversize frames, other protocols, and a node's own datagrams sent back to it."""

import os
import socket
import struct
import threading
import time
from functools import partial

import pytest

from shoal.node.transport.connection import QUIET_MIN_S
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import NEWCOMERS_BURST, NEWCOMERS_PER_SECOND
from shoal.protocol.wire.framing import FRAME_SIZE_MAX
from shoal.protocol.wire.message import Claim, Join, Ping, StreamPing, StreamPong, SyncRoot
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.end_to_end.attack.insider import Insider, read_to_end
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

BURST = 100
"""Small datagrams that fit into a socket's buffer of Linux's default size while the node has no processor."""
INTRODUCTIONS = 2_000
"""The budget of 8 s, several times what an idle machine needs to read them."""
MEMORY_GROWTH_MAX_KIB = 24 * 1024
"""By how much an attack may increase a node's resident memory: far above what its limits allow, far below what was
sent."""


def _target(agent: AgentProcess) -> tuple[str, int]:
    host, port = agent.gossip.rsplit(":", 1)
    return host, int(port)


def _connect(agent: AgentProcess) -> socket.socket:
    return socket.create_connection(_target(agent), 5)


def test_garbage_datagrams_are_dropped_and_counted(three: Cluster) -> None:
    seed = three.seed
    before, memory = {reason: seed.drops(reason) for reason in ("too_short", "too_long", "version")}, seed.rss_kib()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as noise:
        for number in range(20_000):
            size = (0, 1, 40, 82, 500, 1_400, 1_401, 9_000)[number % 8]
            noise.sendto(os.urandom(16).ljust(size, b"\x00")[:size], _target(seed))
    for reason, count in before.items():
        wait_until(f"{reason} is counted", lambda r=reason, c=count: seed.drops(r) > c)  # type: ignore[misc]
    assert seed.rss_kib() < memory + MEMORY_GROWTH_MAX_KIB


def test_sealed_datagrams_of_unknown_senders_are_dropped(three: Cluster) -> None:
    seed = three.seed
    before = seed.drops("unknown_sender")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as noise:
        for sent in range(BURST, 5_001, BURST):
            for _ in range(BURST):
                noise.sendto(b"\xd1\x01" + os.urandom(200), _target(seed))
            if sent <= 600:  # these are counted whatever the size of the node's buffer; the rest is a flood
                wait_until("they are counted", lambda n=sent: seed.drops("unknown_sender") >= before + n)  # type: ignore[misc]


def test_reflected_datagrams_are_dropped_and_counted(three: Cluster) -> None:
    seed = three.seed
    mallory = Insider(seed, three.key_file, "mirror")
    before = seed.drops("own_echo")
    mallory.send(mallory.seal(Ping(1)))
    echoes = 0
    while echoes < 3:
        received = mallory.socket.recv(2_048)
        if received[6:22] == mallory.target_id:  # the other members send datagrams to this one too
            mallory.send(received)
            echoes += 1
    wait_until("the echoes are counted", lambda: seed.drops("own_echo") >= before + 3)
    mallory.close()


def test_http_at_the_gossip_port_is_refused(three: Cluster) -> None:
    """The gossip port refuses HTTP, TLS, SSH and noise at their first bytes, and answers nothing in their protocol."""
    failed = three.seed.metric("shoal_handshakes_total", result="failed")
    openings = (
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc",
        b"SSH-2.0-x\r\n",
        b"\x00" * 64,
    )
    for opening in openings:
        with _connect(three.seed) as connection:
            connection.sendall(opening)
            assert read_to_end(connection) == b""
    wait_until(
        "all are counted",
        lambda: three.seed.metric("shoal_handshakes_total", result="failed") >= failed + len(openings),
    )


def test_gossip_at_the_http_port_is_refused(three: Cluster) -> None:
    host, port = three.seed.url.removeprefix("http://").rsplit(":", 1)
    with socket.create_connection((host, int(port)), 5) as connection:
        connection.sendall(b"\x00\x00\x01\x00SHOAL\x01" + os.urandom(200) + b"\r\n\r\n")
        assert read_to_end(connection)[:12] in (b"", b"HTTP/1.1 400")
    assert request(three.seed.url, "GET", "/livez", timeout_s=5).status == 200


@pytest.mark.parametrize("size", [0, 1_025, FRAME_SIZE_MAX, 2**31, 2**32 - 1])
def test_oversize_first_frame_is_refused(three: Cluster, size: int) -> None:
    """A stream ends at once when its first frame announces no bytes, or more than a hello has."""
    memory = three.seed.rss_kib()
    with _connect(three.seed) as connection:
        connection.sendall(struct.pack(">I", size) + b"SHOAL\x01")
        assert read_to_end(connection) == b""
    assert three.seed.rss_kib() < memory + MEMORY_GROWTH_MAX_KIB


def test_oversize_frame_after_the_handshake_is_refused(three: Cluster, insider: Insider) -> None:
    connection, channel = insider.shake_hands()
    with connection:
        connection.sendall(struct.pack(">I", FRAME_SIZE_MAX + 1))
        read_to_end(connection)
    connection, channel = insider.shake_hands(Purpose.PING)
    with connection:
        connection.sendall(channel.seal(encode_stream_message(StreamPing(5))))
        assert channel.receive(connection.recv(4_096)), "the next stream is served"


@pytest.mark.parametrize("kind", ["truncated", "garbage", "out of turn", "changed", "silent"])
def test_protocol_error_closes_only_the_offending_stream(three: Cluster, insider: Insider, kind: str) -> None:
    connection, channel = insider.shake_hands()
    with connection:
        good = channel.seal(encode_stream_message(SyncRoot(bytes(16), bytes(16))))
        match kind:
            case "truncated":
                connection.sendall(good[: len(good) // 2])
                connection.shutdown(socket.SHUT_WR)
            case "garbage":
                connection.sendall(channel.seal(b"\xc1 no message"))
            case "out of turn":
                connection.sendall(channel.seal(encode_stream_message(StreamPong(1, 1))))
            case "changed":
                connection.sendall(good[:-1] + bytes((good[-1] ^ 1,)))
            case _:
                connection.settimeout(2 * QUIET_MIN_S)
        read_to_end(connection)
    connection, channel = insider.shake_hands(Purpose.PING)
    with connection:
        connection.sendall(channel.seal(encode_stream_message(StreamPing(5))))
        assert channel.receive(connection.recv(4_096))


def test_slow_handshakes_do_not_stop_joins(three: Cluster) -> None:
    seed = three.seed
    stop = threading.Event()
    open_ones: list[socket.socket] = []

    def hold_open() -> None:
        while not stop.is_set():
            try:
                connection = socket.create_connection(_target(seed), 2)
                connection.sendall(b"\x00\x00")
                open_ones.append(connection)
            except OSError:
                pass
            stop.wait(0.005)

    memory = seed.rss_kib()
    attacker = threading.Thread(target=hold_open)
    attacker.start()
    newcomer = three.other("newcomer")
    try:
        time.sleep(1)
        newcomer.start(join=[seed.gossip])
        wait_until("the newcomer is in", lambda: seed.sees("newcomer", "alive"), 30)
    finally:
        stop.set()
        attacker.join()
        for connection in open_ones:
            connection.close()
        newcomer.shoal("leave")
        newcomer.kill()
    assert seed.rss_kib() < memory + MEMORY_GROWTH_MAX_KIB


def test_introductions_beyond_the_budget_are_dropped(three: Cluster) -> None:
    seed = three.seed
    before = seed.drops("introduction_budget")
    mallory = Insider(seed, three.key_file, "crowd")
    datagrams = []
    for number in range(INTRODUCTIONS):
        mallory.incarnation += 1
        mallory.record = mallory.compose(license_id="another")  # so it is never listed, and stays a newcomer
        datagrams.append(mallory.seal(Ping(number)))

    def has_read(marks: float) -> bool:
        return seed.drops("too_short") > marks

    begun = time.monotonic()
    for at in range(0, INTRODUCTIONS, BURST):
        marks = seed.drops("too_short")
        for datagram in datagrams[at : at + BURST]:
            mallory.send(datagram)
        mallory.send(b"x")  # a mark, which is counted when all before it are
        wait_until("the node has read them", partial(has_read, marks))
    dropped = seed.drops("introduction_budget") - before
    # The budget grows while the node reads: one that gets little of the processor may take them all.
    budget = NEWCOMERS_BURST + NEWCOMERS_PER_SECOND * (time.monotonic() - begun)
    assert INTRODUCTIONS - dropped <= budget
    mallory.close()


def test_join_with_another_members_record_is_refused(three: Cluster, insider: Insider) -> None:
    other = Insider(three.seed, three.key_file, "other")
    connection, channel = insider.shake_hands(Purpose.JOIN)
    with connection:
        connection.sendall(channel.seal(encode_stream_message(Join(Claim(other.record)))))
        read_to_end(connection)
    assert "other" not in three.seed.statuses()
    other.close()
