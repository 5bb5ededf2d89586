"""Streams over TCP: their bounds in number and time, and streams beyond them."""

import errno
import os
import socket
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import cast

import pytest
import trio
import trio.testing

from shoal.node.transport import stream_slots, tcp
from shoal.node.transport.tcp import StreamServer, connect
from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.handshake import Initiator
from shoal.protocol.security.handshake_failure import HandshakeRefused
from shoal.protocol.security.handshake_state import HandshakeState
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.swim.effects import Contact, Dial, JoinEnded, StreamClose, StreamSend, StreamVerdict
from shoal.protocol.swim.values.evidence import PathResult
from shoal.protocol.wire.message import StreamPing
from shoal.protocol.wire.statement import Revocation
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.processes.port_block import free_port
from tests.node.node_harness import START_MS, NodeHarness
from tests.support.polling import until

DONE_WITHIN_S = 10.0


class Served:
    """One node's engine with its stream server on a port of loopback."""

    def __init__(self, parts: NodeHarness) -> None:
        self.parts = parts
        self.server = StreamServer(parts.driver, parts.identity, dict, lambda _: pytest.fail("there is no join token"))
        self.joins: list[JoinEnded] = []
        self.joined = trio.Event()
        parts.driver.subscribe(self._on_join_ended, JoinEnded)
        self.address = Address("127.0.0.1", 0)

    def _on_join_ended(self, effect):
        self.joins.append(effect)
        self.joined.set()

    async def start(self, nursery: trio.Nursery) -> None:
        """Start listening."""
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        self.address = Address(*listener.socket.getsockname()[:2])
        nursery.start_soon(self.server.run, listener)
        nursery.start_soon(self.parts.driver.run_timer)
        await trio.testing.wait_all_tasks_blocked()

    async def join(self, address: Address, *, invites: bool = False) -> JoinEnded:
        """Join through an address, or invite the node there, and return the result."""
        self.joined = trio.Event()
        begin = self.parts.engine.invite if invites else self.parts.engine.join
        _, effects = begin(self.parts.driver.now, address)
        self.parts.driver.perform(effects)
        with trio.fail_after(DONE_WITHIN_S):
            await self.joined.wait()
        return self.joins[-1]


@pytest.fixture
async def served(nursery: trio.Nursery) -> AsyncIterator[Served]:
    """Return a function that starts stream servers."""
    served = Served(NodeHarness("b", 2))
    await served.start(nursery)
    yield served
    nursery.cancel_scope.cancel()


async def _newcomer(nursery: trio.Nursery, served: Served) -> Served:
    newcomer = Served(NodeHarness("a", 1, served.parts.keyring))
    await newcomer.start(nursery)
    return newcomer


@pytest.mark.slow
async def test_join_over_tcp_succeeds(served: Served, nursery: trio.Nursery) -> None:
    newcomer = await _newcomer(nursery, served)
    ended = await newcomer.join(served.address)
    assert ended.peer == served.parts.identity.id
    assert newcomer.server.handshakes["ok"] <= 1
    assert newcomer.parts.engine.membership.get(served.parts.identity.id) is not None


async def test_join_of_a_closed_port_names_the_address(served: Served) -> None:
    address = Address("127.0.0.1", free_port())
    ended = await served.join(address)
    assert ended.peer is None
    assert ended.reason == f"{address}: connection refused: nothing is listening on that port"
    assert served.server.handshakes["unreachable"] == 1


async def test_join_reports_a_peer_that_speaks_another_protocol(served: Served, nursery: trio.Nursery) -> None:
    async def babble(stream: trio.SocketStream) -> None:
        await stream.send_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await stream.receive_some()

    listeners = await nursery.start(partial(trio.serve_tcp, babble, 0, host="127.0.0.1"))
    ended = await served.join(Address(*listeners[0].socket.getsockname()[:2]))
    assert "does not speak Shoal's protocol" in ended.reason


async def test_refusal_of_a_former_member_is_kept_while_alone(
    served: Served, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    away = Served(NodeHarness("a", 1))
    await away.start(nursery)
    engine, id = away.parts.engine, served.parts.identity.id
    engine.context.book.put(Contact(id, served.parts.identity.public_key, "b", served.address, 1))
    away.parts.driver.perform([Dial(engine.new_stream(), id, served.address, Purpose.SYNC)])
    await until(lambda: away.server.refusals.reason, DONE_WITHIN_S)
    reason = f"rejected by every former peer that responded: b ({served.address}) does not have this node's cluster key"
    assert away.server.refusals.reason.startswith(reason)
    assert "a fresh join token" in away.server.refusals.reason
    assert (
        f"this node is alone and was rejected: b ({served.address}) does not have this node's cluster key"
        in caplog.text
    )


async def test_refusal_as_revoked_is_an_error_unless_it_comes_with_an_invitation(
    served: Served, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    """A revoked node that joins logs an error; one that is invited does not: the inviting member reinstates it next."""
    newcomer = await _newcomer(nursery, served)
    here, id = served.parts, newcomer.parts.identity.id
    revocation = here.verifier.open_statement(here.engine.sign_revocation(id, START_MS, revoked=True))
    here.driver.perform(here.engine.merge_revocation(here.driver.now, cast(Revocation, revocation)))
    assert (await served.join(newcomer.address, invites=True)).refusal is Refusal.REVOKED
    await until(lambda: newcomer.server.handshakes["revoked"], DONE_WITHIN_S)
    assert "rejected this node" not in caplog.text
    assert (await newcomer.join(served.address)).refusal is Refusal.REVOKED
    assert f"b rejected this node: {Refusal.REVOKED.sentence}" in caplog.text


async def test_dials_beyond_the_bound_are_rejected_at_once(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(tcp.DIALED_MAX, Purpose.JOIN, 0)
    ended = await served.join(Address("127.0.0.1", 9))
    assert "limit of outgoing streams" in ended.reason


@pytest.mark.parametrize("purpose", [Purpose.PING, Purpose.JOIN, Purpose.INVITE])
async def test_other_streams_cannot_use_up_the_sync_slots(served: Served, purpose: Purpose) -> None:
    for one in (*[purpose] * 100, Purpose.SYNC):
        stream = served.parts.engine.new_stream()
        served.parts.driver.perform([Dial(stream, served.parts.identity.id, Address("127.0.0.1", 9), one)])
    with trio.fail_after(DONE_WITHIN_S):
        while served.server._dials:
            await trio.testing.wait_all_tasks_blocked()
    assert cast(dict[str, int], served.server.handshakes) == {"unreachable": tcp.DIALED_MAX[purpose] + 1}


@pytest.mark.parametrize(
    ("code", "expected"),
    [(0, PathResult.ACCEPTED), (errno.EHOSTUNREACH, PathResult.SILENCE), (errno.EMFILE, PathResult.UNKNOWN)],
)
async def test_engine_learns_how_the_host_responded_to_a_dial(served: Served, monkeypatch, code, expected) -> None:
    async def fail(*_: object) -> None:
        raise OSError(code, os.strerror(code))

    engine, results = served.parts.engine, []
    monkeypatch.setattr(engine.pinger, "handle_dial_result", lambda _now, _id, result, _why: results.append(result))
    if code:
        monkeypatch.setattr(tcp, "connect", fail)
    with socket.create_server(("127.0.0.1", 0)) as paused:
        served.parts.driver.perform([Dial(engine.new_stream(), None, Address(*paused.getsockname()), Purpose.PING)])
        await until(lambda: results, DONE_WITHIN_S)
    assert results[0] is expected


async def open_and_hold(parts: NodeHarness, address: Address) -> trio.SocketStream:
    """Open a stream, ask one question, and keep it open."""
    hello = OwnHello("a", "", parts.address, parts.engine.local.process, Purpose.PING)
    machine = Initiator(parts.identity, parts.keyring, hello, os.urandom)
    stream = await connect(address, DONE_WITHIN_S)
    await stream.send_all(machine.start())
    while machine.channel is None:
        if machine.state in (HandshakeState.DECIDING, HandshakeState.PEER_ACCEPTED):
            await stream.send_all(machine.accept())
        else:
            await stream.send_all(machine.receive(bytes(await stream.receive_some())))
    await stream.send_all(machine.channel.seal(encode_stream_message(StreamPing(1))))
    return stream


@pytest.mark.slow
async def test_stream_keeps_its_slot_until_the_peer_closes(
    served: Served, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(served.server._slots, "_proven_max", 4)
    newcomer = await _newcomer(nursery, served)
    await newcomer.join(served.address)
    held = [await open_and_hold(newcomer.parts, served.address) for _ in range(20)]
    await trio.testing.wait_all_tasks_blocked()
    assert served.server.nursery is not None
    assert len(served.server.nursery.child_tasks) <= 6
    for stream in held:
        await trio.aclose_forcefully(stream)


@pytest.mark.parametrize(("code", "is_logged"), [(errno.EPERM, True), (errno.EMFILE, True), (errno.ETIMEDOUT, False)])
async def test_local_dial_error_is_logged(
    served: Served, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, code: int, is_logged: bool
) -> None:
    """An error that points to this machine is a warning; a peer that is down is not."""

    async def fail(address: Address, timeout_s: float) -> None:
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(tcp, "connect", fail)
    await served.join(served.address)
    assert (errno.errorcode[code] in caplog.text and str(served.address) in caplog.text) == is_logged


async def test_dial_before_the_server_runs_is_rejected() -> None:
    served = Served(NodeHarness("b", 2))
    ended = await served.join(Address("127.0.0.1", 9))
    assert ended.peer is None


async def test_dial_after_the_server_has_stopped_is_rejected() -> None:
    """A node's tasks are canceled together, but a datagram that has already arrived is still handled."""
    served = Served(NodeHarness("b", 2))
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with listener:
        async with trio.open_nursery() as nursery:
            await nursery.start(served.server.run, listener)
            nursery.cancel_scope.cancel()
        ended = await served.join(Address(*listener.socket.getsockname()))
    assert ended.peer is None


async def test_newcomer_is_rejected_as_busy_when_older_members_fill_the_slots(
    served: Served, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(served.server._slots, "prove", lambda stream, peer: stream)
    newcomer = await _newcomer(nursery, served)
    ended = await newcomer.join(served.address)
    assert ended.refusal is Refusal.BUSY
    with trio.fail_after(DONE_WITHIN_S):
        while not served.server.handshakes["busy"]:
            await trio.testing.wait_all_tasks_blocked()


@pytest.mark.slow
async def test_silent_connections_do_not_block_a_join(
    served: Served, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream_slots, "UNPROVEN_MAX", 3)
    strangers = [await connect(served.address, 5) for _ in range(3)]
    await trio.testing.wait_all_tasks_blocked()
    newcomer = await _newcomer(nursery, served)
    ended = await newcomer.join(served.address)
    assert ended.peer == served.parts.identity.id
    for stranger in strangers:
        await stranger.aclose()


async def test_handshakes_are_counted_by_result(served: Served) -> None:
    stranger = NodeHarness("x", 9)
    machine = Initiator(
        stranger.identity,
        stranger.keyring,
        OwnHello("x", "", stranger.address, stranger.engine.local.process, Purpose.JOIN),
        os.urandom,
    )
    with trio.fail_after(DONE_WITHIN_S):
        stream = await connect(served.address, 5)
        await stream.send_all(machine.start())
        with pytest.raises(HandshakeRefused):
            machine.receive(bytes(await stream.receive_some()))
        await stream.aclose()
        while not served.server.handshakes:
            await trio.testing.wait_all_tasks_blocked()
    assert served.server.handshakes == {"unknown_key": 1}


@pytest.mark.parametrize("connects", [False, True])
async def test_dial_ends_when_the_engine_closes_it(
    served: Served, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch, connects: bool
) -> None:
    """A dial that the engine closes ends at once, also before a connection or a handshake is complete."""
    reached = trio.Event()

    async def keep_silent(stream: trio.SocketStream) -> None:
        reached.set()
        await stream.receive_some()
        await trio.sleep_forever()

    async def never(address: Address, timeout_s: float) -> trio.SocketStream:
        reached.set()
        await trio.sleep_forever()
        raise AssertionError(address, timeout_s)

    if not connects:
        monkeypatch.setattr(tcp, "connect", never)
    listeners = await nursery.start(partial(trio.serve_tcp, keep_silent, 0, host="127.0.0.1"))
    address = Address(*listeners[0].socket.getsockname()[:2])
    closed: list[int] = []

    def note(number: int, refusal: Refusal | None, reason: str, own_echo: bool = False) -> None:
        closed.append(number)

    monkeypatch.setattr(served.server, "_report_closed", note)
    stream = served.parts.engine.new_stream()
    served.parts.driver.perform([Dial(stream, served.parts.identity.id, address, Purpose.PING)])
    with trio.fail_after(served.parts.engine.context.settings.stream_timeout_s / 2):
        await reached.wait()
        served.parts.driver.perform([StreamClose(stream)])
        while not closed:
            await trio.testing.wait_all_tasks_blocked(0.01)
    assert closed == [stream]


async def test_effects_for_closed_streams_are_ignored(served: Served) -> None:
    for effect in (StreamVerdict(99, None), StreamSend(99, StreamPing(1)), StreamClose(99)):
        served.parts.driver.perform([effect])


async def test_dial_fails_if_a_different_member_responds(served: Served, nursery: trio.Nursery) -> None:
    newcomer = await _newcomer(nursery, served)
    third = NodeHarness("c", 3, served.parts.keyring)
    stream = newcomer.parts.engine.new_stream()
    newcomer.parts.driver.perform([Dial(stream, third.identity.id, served.address, Purpose.SYNC)])
    with trio.fail_after(DONE_WITHIN_S):
        while not newcomer.server.handshakes:
            await trio.testing.wait_all_tasks_blocked()
    assert cast(dict[str, int], newcomer.server.handshakes) == {"failed": 1}


async def test_descriptor_exhaustion_is_logged_once_and_the_node_recovers(
    autojump_clock: trio.testing.MockClock, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    class OutOfFiles:
        """A listener of a process without free file descriptors."""

        accepted_count = 0

        async def accept(self) -> trio.SocketStream:
            await trio.lowlevel.checkpoint()
            self.accepted_count += 1
            raise OSError(errno.EMFILE, "Too many open files")

    listener = OutOfFiles()
    nursery.start_soon(Served(NodeHarness("b", 2)).server.run, cast(trio.SocketListener, listener))
    await trio.sleep(30)
    nursery.cancel_scope.cancel()
    assert listener.accepted_count > 200
    assert [record.getMessage() for record in caplog.records] == ["cannot accept a stream: Too many open files"]


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the option does not limit what a send accepts")
async def test_kernel_holds_little_for_a_peer_that_does_not_read(served):
    async with await connect(served.address, DONE_WITHIN_S):
        await until(lambda: served.server._connections)
        (connection,) = served.server._connections.values()
        held = 0
        with socket.socket(fileno=os.dup(connection._stream.socket.fileno())) as accepted, suppress(BlockingIOError):
            while True:
                held += accepted.send(bytes(64 << 10), socket.MSG_DONTWAIT)
    assert 0 < held < 1 << 20
