"""The engine on Trio: timers, the order of effects, and datagrams."""

import pytest
import trio
from trio.testing import MockClock

from shoal.node.transport.driver import LATENESS_BUCKETS_S, VERY_LATE_COUNT
from shoal.protocol.address import Address
from shoal.protocol.distribution import Distribution
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import MUTE_S
from shoal.protocol.security.opened import DropReason
from shoal.protocol.swim.effects import (
    Changed,
    ChangeKind,
    Dial,
    KeyChangeReceived,
    LeaveEnded,
    PersistPresence,
    Send,
    StreamClose,
)
from shoal.protocol.swim.peer_table import FirstSync
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.key_change import KeyStep
from shoal.protocol.wire.message import Ack, Claim, Packet, Ping, Unknown
from shoal.protocol.wire.packet import encode_packet
from shoal.protocol.wire.statement import decode_statement
from tests.node.node_harness import START_MS, NodeHarness


def test_lateness_is_counted_in_its_bucket() -> None:
    """Each timer counts once, in the first bucket that holds its lateness, and beyond the last in one more."""
    lateness = Distribution(LATENESS_BUCKETS_S)
    for late_s in (0.0, 0.001, 0.002, 4.0, 60.0):
        lateness.add(late_s)
    assert sum(lateness.counts) == 5
    assert lateness.counts[0] == 2
    assert lateness.counts[1] == 1
    assert lateness.counts[LATENESS_BUCKETS_S.index(5.0)] == 1
    assert lateness.counts[-1] == 1
    assert lateness.total == pytest.approx(64.003)


async def test_driver_dispatches_effects_by_type_in_order() -> None:
    parts = NodeHarness("a", 1)
    streams: list[object] = []
    others: list[object] = []
    parts.driver.subscribe(streams.append, Dial, StreamClose)
    parts.driver.subscribe(others.append, PersistPresence, LeaveEnded)
    dial = Dial(1, None, Address("127.0.0.1", 9), Purpose.JOIN)
    parts.driver.perform([PersistPresence(True), dial, LeaveEnded(), StreamClose(1)])
    assert streams == [dial, StreamClose(1)]
    assert others == [PersistPresence(True), LeaveEnded()]


async def test_driver_sends_datagrams_that_the_peer_can_open() -> None:
    """A Send becomes one datagram, at first with an introduction, that the peer opens and answers."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)
    a.datagrams.sent.clear()
    a.driver.perform([Send(b.identity.id, b.address, Packet((Ping(5),)))])
    assert a.deliver(b) == 1
    assert b.engine.membership.get(a.identity.id) is not None
    assert not any(b.driver.drops.values())
    assert b.deliver(a) >= 1
    assert not any(a.driver.drops.values())


async def test_driver_sends_nothing_without_a_public_key() -> None:
    a, b = NodeHarness("a", 1), NodeHarness("b", 2)
    a.driver.perform([Send(b.identity.id, b.address, Packet((Ping(5),)))])
    assert a.datagrams.sent == []


async def test_driver_logs_a_packet_that_is_too_large(caplog: pytest.LogCaptureFixture) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)
    a.datagrams.sent.clear()
    packet = Packet(
        tuple(Ack(number, 2**63) for number in range(2**31, 2**31 + 60)), (Claim(b.engine.local.record),) * 3
    )
    a.driver.perform([Send(b.identity.id, b.address, packet)])
    assert a.datagrams.sent == []
    assert "was not sent" in caplog.text


@pytest.mark.parametrize(
    ("datagram", "reason"),
    [
        (b"", DropReason.TOO_SHORT),
        (bytes(1_401), DropReason.TOO_LONG),
        (bytes(200), DropReason.VERSION),
        (b"\xd1\x01" + bytes(200), DropReason.UNKNOWN_SENDER),
        (b"\xd1\x02" + bytes(200), DropReason.UNKNOWN_KEY),
        (b"\xd1\x09" + bytes(200), DropReason.MALFORMED),
    ],
)
async def test_driver_counts_invalid_datagrams(datagram: bytes, reason: DropReason) -> None:
    parts = NodeHarness("a", 1)
    parts.driver.handle_datagram(datagram)
    assert parts.driver.drops == dict.fromkeys(DropReason, 0) | {reason: 1}
    assert len(list(parts.engine.membership)) == 1


async def test_malformed_payload_is_counted_without_muting_its_sender() -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    b.meet(a)
    noise = b.cipher.seal(a.identity.id, a.identity.public_key, b"\xc1\xc1", b.engine.local.record.raw)
    a.driver.handle_datagram(noise)
    assert a.driver.drops[DropReason.MALFORMED] == 1
    good = b.cipher.seal(
        a.identity.id, a.identity.public_key, encode_packet(Packet((Ping(1),))), b.engine.local.record.raw
    )
    a.driver.handle_datagram(good)
    assert a.engine.membership.get(b.identity.id) is not None


async def test_forged_statement_mutes_its_sender(autojump_clock: MockClock, caplog: pytest.LogCaptureFixture) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    b.meet(a)

    def sealed(packet: Packet) -> bytes:
        return b.cipher.seal(a.identity.id, a.identity.public_key, encode_packet(packet), b.engine.local.record.raw)

    own = a.engine.local.record.raw
    forged = decode_statement(bytes((own[0] ^ 1,)) + own[1:])
    a.driver.handle_datagram(sealed(Packet((), (Claim(forged),))))
    assert a.driver.drops[DropReason.BAD_SIGNATURE] == 1
    assert "is muted for 60 s: it sent a forged statement" in caplog.text
    a.driver.handle_datagram(sealed(Packet((Ping(1),))))
    assert a.driver.drops[DropReason.MUTED] == 1
    assert a.engine.membership.get(b.identity.id) is None
    await trio.sleep(MUTE_S)
    a.driver.handle_datagram(sealed(Packet((Ping(1),))))
    assert a.driver.drops[DropReason.MUTED] == 1
    assert a.engine.membership.get(b.identity.id) is not None


# --- time -------------------------------------------------------------------------------------------


async def test_timers_fire_on_time_even_if_set_during_a_sleep(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    parts = NodeHarness("a", 1)
    served: list[float] = []
    timers = parts.engine.context.timers
    for timer in (Timer.GOSSIP, Timer.SYNC, Timer.RETRY):
        timers.disarm(timer)

    def serve(now: float) -> list[object]:
        served.append(now)
        while timers.pop_due(now):
            pass
        return []

    parts.engine.handle_timer = serve  # type: ignore[method-assign, assignment]
    nursery.start_soon(parts.driver.run_timer)
    start = trio.current_time()
    timers.arm(start + 9, Timer.SYNC)
    parts.driver.perform([])
    timers.arm(start + 2, Timer.RETRY)
    parts.driver.perform([])
    await trio.sleep(5)
    timers.arm(start + 7, Timer.SYNC)
    parts.driver.perform([])
    await trio.sleep(20)
    assert [at - start for at in served] == pytest.approx([2, 7])
    assert parts.driver.lateness.total == pytest.approx(0, abs=1e-6)


@pytest.mark.parametrize(("late_s", "order"), [(1.0, ["datagram", "timer"]), (0.0, ["timer"])])
async def test_late_timer_drains_the_socket_first(autojump_clock: MockClock, late_s: float, order: list[str]) -> None:
    parts = NodeHarness("a", 1)
    received: list[str] = []
    served: list[str] = received

    def serve(now: float) -> list[object]:
        served.append("timer")
        return []

    parts.engine.handle_timer = serve  # type: ignore[method-assign, assignment]
    parts.driver.handle_datagram = lambda datagram: received.append("datagram")  # type: ignore[method-assign]
    parts.engine.next_deadline = lambda: None if served else trio.current_time() - late_s
    parts.datagrams.waiting.append(b"x")
    with trio.move_on_after(1):
        await parts.driver.run_timer()
    assert received == order


async def test_silent_member_is_declared_failed_on_time(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    nursery.start_soon(a.driver.run_timer)
    a.meet(b)
    await trio.sleep(6)
    kinds = [effect.change.kind for effect in a.effects if isinstance(effect, Changed)]
    assert kinds == [ChangeKind.JOIN, ChangeKind.SUSPECT, ChangeKind.FAILED]


# --- keyrings ---------------------------------------------------------------------------------------


async def test_new_key_change_is_merged_stored_and_gossiped() -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)
    for member in a.engine.membership:  # both have been there for as long
        member.first_seen = 0.0
    key = bytes(range(32))
    add = b.driver.keys.sign(KeyStep.ADD, key, START_MS + 1)
    assert add is not None
    a.effects.clear()
    effect = KeyChangeReceived(b.identity.id, add)
    a.driver.perform([effect])
    assert a.keyring.key_for(add.key_id) == key
    assert a.effects == [effect]
    broadcasts = len(a.engine.gossip.queue)
    assert not any("key" in str(key) for key in a.engine.gossip.queue._sent), "it is sent to members one by one"
    a.driver.perform([effect])
    assert a.effects == [effect]
    use = a.driver.keys.sign(KeyStep.USE, add.key_id, START_MS + 2)
    assert use is not None
    a.driver.perform([KeyChangeReceived(b.identity.id, use)])
    assert a.keyring.primary == add.key_id
    assert len(a.engine.gossip.queue) == broadcasts + 1


async def test_driver_answers_a_peer_of_a_later_version() -> None:
    """A datagram with a message of an unknown kind is answered for the ping in it, and its sender is not muted."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)
    for number in (7, 8):
        packet = Packet((Unknown(200), Ping(number)))
        a.driver.perform([Send(b.identity.id, b.address, packet, introduce=True)])
        a.deliver(b)
    assert b.engine.context.counters.unknown_messages == {200: 2}
    assert not any(b.driver.drops.values())
    assert b.deliver(a) >= 2


@pytest.mark.parametrize("is_full_first", [True, False])
async def test_full_packet_is_sent_in_the_same_step_as_an_introduction(is_full_first: bool) -> None:
    """One step may fill a datagram for a peer and also go back to introductions. Neither datagram is dropped."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)
    to = b.identity.id
    a.driver.perform([Send(to, b.address, Packet((Ping(1),)))])
    while a.deliver(b) + b.deliver(a):
        pass
    claim, room = Claim(a.engine.local.record), a.engine.gossip.room(to, False)
    full = Packet((), (claim,))
    while len(encode_packet(larger := Packet((), (*full.claims, claim)))) <= room:
        full = larger
    assert len(encode_packet(full)) > a.engine.gossip.room(to, True)

    sends = [Send(to, b.address, full), Send(to, b.address, Packet((Ping(2),)), introduce=True)]
    a.driver.perform(sends if is_full_first else sends[::-1])
    assert a.deliver(b) == 2
    assert not any(b.driver.drops.values())


@pytest.mark.parametrize("is_reachable", [True, False])
async def test_ping_returns_whether_an_ack_arrived(
    autojump_clock: MockClock, nursery: trio.Nursery, is_reachable: bool
) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)

    async def respond() -> None:
        await trio.sleep(0.1)
        a.deliver(b)
        b.deliver(a)

    nursery.start_soon(a.driver.run_timer)
    if is_reachable:
        nursery.start_soon(respond)
    began_at = trio.current_time()
    assert await a.driver.ping(b.identity.id, 0.3, introduce=True).wait() is is_reachable
    assert trio.current_time() - began_at == pytest.approx(0.1 if is_reachable else 0.3)


@pytest.mark.parametrize(
    ("first_sync", "progress_s", "is_reported"),
    [
        (FirstSync.JOINING, 0, False),
        (FirstSync.RESTARTED, 0, False),
        (FirstSync.JOINING, 5, True),
        (FirstSync.DONE, 0, True),
    ],
)
async def test_timers_that_the_first_sync_delays_are_no_sign_of_overload(
    autojump_clock: MockClock, first_sync: FirstSync, progress_s: float, is_reported: bool
) -> None:
    parts = NodeHarness("a", 1)
    parts.engine.context.peers.start(trio.current_time() - progress_s, {}, first_sync)
    parts.engine.next_deadline = lambda: trio.current_time() - 0.2
    for _ in range(VERY_LATE_COUNT):
        parts.driver.serve_timers()
    assert parts.driver.is_often_late == is_reported
    assert sum(parts.driver.lateness.counts) == VERY_LATE_COUNT

    await trio.sleep(5)
    for _ in range(VERY_LATE_COUNT):
        parts.driver.serve_timers()
    assert parts.driver.is_often_late


@pytest.mark.parametrize("is_input_first", [True, False])
async def test_each_stall_counts_once_whether_a_timer_or_an_input_ends_it(
    mock_clock: MockClock, is_input_first: bool
) -> None:
    """A starved process usually finds datagrams waiting, and the engine then postpones the timers that were late."""
    a, b = NodeHarness("a", 1), NodeHarness("b", 2)
    a.meet(b)
    a.engine.context.peers.start(a.driver.now, {}, FirstSync.DONE)
    for _ in range(VERY_LATE_COUNT):
        assert not a.driver.is_often_late
        mock_clock.jump(3)
        if is_input_first:
            a.driver.ping(b.identity.id, 0.3)
        else:
            a.driver.serve_timers()
    assert a.driver.is_often_late
