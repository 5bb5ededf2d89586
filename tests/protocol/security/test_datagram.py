"""Encrypted datagrams between honest nodes: introductions, answers, keys and sizes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest
from shoal.protocol.security.datagram import (
    DATAGRAM_SIZE_MAX,
    EMPTY_PACKET,
    INTRODUCTION_OVERHEAD,
    INTRODUCTION_SIZE_MIN,
    KIND_INTRODUCTION,
    KIND_SEALED,
    NEWCOMERS_BURST,
    NEWCOMERS_PER_SECOND,
    PAYLOAD_MAX,
    SEALED_OVERHEAD,
)
from shoal.protocol.security.opened import DropReason, Opened
from tests.protocol.security.sample import (
    NOW_MS,
    Node,
    add_key,
    make_keyring,
    make_pair,
    make_record,
    opened,
    reason,
    retire_key,
    use_key,
)


def test_datagram_first_contact_takes_one_round() -> None:
    """The first ping has the sender's record, its answer has the receiver's, and later datagrams have none."""
    one, other = Node("one"), Node("other")
    one.learn(other)
    ping = one.seal(other, b"ping")
    found = opened(other, ping)
    assert (found.sender, found.payload, found.introduction) == (one.id, b"ping", one.record)
    assert found.newest_key_id == one.keyring.newest_key_id
    ack = other.seal(one, b"ack")
    assert opened(one, ack).introduction == other.record
    assert len(ack) <= len(ping) == INTRODUCTION_SIZE_MIN
    other.learn(one)
    for sender, receiver in ((one, other), (other, one)):
        datagram = sender.seal(receiver, b"again")
        assert datagram[1] == KIND_SEALED
        assert len(datagram) == SEALED_OVERHEAD + 5
        assert opened(receiver, datagram).introduction is None


def test_simultaneous_introductions_are_not_repeated() -> None:
    one, other = Node("one"), Node("other")
    one.learn(other)
    other.learn(one)
    from_one, from_other = one.seal(other), other.seal(one)
    opened(other, from_one)
    opened(one, from_other)
    assert one.seal(other)[1] == other.seal(one)[1] == KIND_SEALED


def test_datagram_introduces_until_answered_and_after_silence() -> None:
    """Datagrams introduce their sender until the first answer, and again after a ping without an ack."""
    one, other = Node("one"), Node("other")
    one.learn(other)
    assert one.seal(other)[1] == one.seal(other)[1] == KIND_INTRODUCTION
    one, other = make_pair()
    assert one.seal(other)[1] == KIND_SEALED
    assert one.gate.shown_key(other.id) == one.keyring.primary
    one.gate.forget_answer(other.id)
    assert one.seal(other)[1] == KIND_INTRODUCTION
    assert one.gate.shown_key(other.id) is None


def test_restarted_peer_gets_a_new_introduction() -> None:
    """A peer that restarted may have lost our record: the answer to its introduction has it again."""
    one, other = make_pair()
    other.restart(NOW_MS + 1)
    opened(one, other.seal(one, b"ping"))
    answer = one.seal(other, b"ack")
    assert answer[1] == KIND_INTRODUCTION
    assert opened(other, answer).introduction == one.record


def test_datagram_answer_is_never_longer_than_the_introduction() -> None:
    """An answer is never longer than the introduction it answers: a record that does not fit is left out."""
    one, other = Node("one"), Node("other")
    other.record = make_record(other.identity, other.keyring.cluster_id, "other", padding=250)
    one.learn(other)
    came = one.seal(other, b"ping")
    opened(other, came)
    room = other.gate.payload_max(one.id, len(other.record.raw))
    answer = other.seal(one, b"x" * room)
    assert (answer[1], len(answer)) == (KIND_SEALED, len(came))
    assert opened(one, answer).payload == b"x" * room
    with pytest.raises(InvalidRequest):
        other.seal(one, b"x" * (room + 1))


@pytest.mark.slow
@given(st.integers(0, PAYLOAD_MAX), st.booleans(), st.sampled_from([0, 100, 200]))
def test_payload_capacity_is_exact(size: int, answered: bool, padding: int) -> None:
    """A payload of `payload_max` bytes fits a datagram of 1,400 bytes, and a larger one goes without the record."""
    one, other = make_pair() if answered else (Node("one"), Node("other"))
    one.learn(other)
    one.record = make_record(one.identity, one.keyring.cluster_id, "one", padding=padding)
    room = one.gate.payload_max(other.id, len(one.record.raw))
    overhead = SEALED_OVERHEAD if answered else INTRODUCTION_OVERHEAD + len(one.record.raw)
    assert room == DATAGRAM_SIZE_MAX - overhead
    with pytest.raises(InvalidRequest):
        one.seal(other, bytes(PAYLOAD_MAX + 1))
    datagram = one.seal(other, bytes(size))
    if size > room:
        assert (datagram[1], len(datagram)) == (KIND_SEALED, SEALED_OVERHEAD + size)
        return
    assert len(datagram) == max(overhead + size, 0 if answered else INTRODUCTION_SIZE_MIN)
    assert opened(other, datagram).payload == bytes(size)


def test_datagram_keys_differ_by_direction_peer_and_cluster_key() -> None:
    """The keys for each direction, each peer and each cluster key differ."""
    one, other, third = Node("one"), Node("other"), Node("third")
    new = add_key(one.keyring, bytes(32), NOW_MS)
    for pair_of in (one, other):
        pair_of.learn(one, other, third)
    other.keyring.merge(one.keyring)
    out = one.gate._session(other.id, other.identity.public_key)
    keys = {
        out.send_key()[1],
        out.receive_key(one.keyring.primary),
        out.receive_key(new),
        one.gate._session(third.id, third.identity.public_key).send_key()[1],
    }
    assert len(keys) == 4
    assert other.gate._session(one.id, one.identity.public_key).receive_key(out.send_key()[0]) == out.send_key()[1]


def test_datagram_rotation_mid_traffic_loses_nothing() -> None:
    """During a key rotation every datagram opens, also those sent before a step and received after it."""
    keyring = make_keyring()
    one = Node("one", keyring)
    other = Node("other", keyring.copy())
    one.learn(other)
    other.learn(one)
    old = keyring.primary

    def exchange(key_id: bytes) -> None:
        for sender, receiver in ((one, other), (other, one)):
            datagram = sender.seal(receiver)
            assert datagram[2:6] == key_id
            opened(receiver, datagram)

    exchange(old)
    exchange(old)
    new = add_key(one.keyring, b"n" * 32, NOW_MS + 1)
    exchange(old)  # the other node does not have the new key yet
    assert other.gate.shown_key(one.id) == new
    other.keyring.merge(one.keyring)
    late = one.seal(other)
    opened(other, one.seal(other))
    opened(one, other.seal(one))
    exchange(new)  # both nodes have shown the new key
    use_key(one.keyring, new, NOW_MS + 2)
    retire_key(one.keyring, old, NOW_MS + 3)
    exchange(new)
    opened(other, late)  # encrypted under the old key, which this side still has
    other.keyring.merge(one.keyring)
    exchange(new)
    assert other.keyring.key_ids == (new,)


def test_datagram_under_a_retired_key_is_dropped() -> None:
    """A datagram under a retired key is dropped without a check of signatures."""
    one, other = make_pair()
    late, introduction = one.seal(other), Node("third").seal(other)
    old = other.keyring.primary
    use_key(other.keyring, add_key(other.keyring, b"n" * 32, NOW_MS), NOW_MS)
    retire_key(other.keyring, old, NOW_MS)
    verified = other.verifier.verified_count
    assert reason(other, late) is DropReason.UNKNOWN_KEY
    assert reason(other, introduction) is DropReason.UNKNOWN_KEY
    assert other.verifier.verified_count == verified


def test_peer_sessions_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Beyond the bound the peer unused for longest is forgotten, and its next datagram still opens."""
    monkeypatch.setattr("shoal.protocol.security.datagram.SESSIONS_MAX", 2)
    receiver, peers = Node("receiver"), [Node(f"n{number}") for number in range(3)]
    for peer in peers:
        opened(receiver, peer.seal(receiver))
    shown = [receiver.gate.shown_key(peer.id) is not None for peer in peers]
    assert shown == [False, True, True]
    assert opened(receiver, peers[0].seal(receiver))


@pytest.mark.slow
def test_datagram_known_introductions_cost_no_budget() -> None:
    """New records are limited per second; a record that was verified before is not counted."""
    receiver = Node("receiver")
    known = Node("known")
    known.learn(receiver)
    opened(receiver, known.seal(receiver))
    fresh = [Node(f"n{number}") for number in range(int(NEWCOMERS_BURST))]
    datagrams = [node.seal(receiver) for node in fresh]
    results = [receiver.gate.open(0.0, datagram) for datagram in datagrams]
    assert sum(isinstance(found, Opened) for found in results) == NEWCOMERS_BURST - 1
    assert results[-1] == DropReason.INTRODUCTION_BUDGET
    assert opened(receiver, known.seal(receiver)).introduction == known.record
    assert opened(receiver, fresh[-1].seal(receiver), now=1.0 / NEWCOMERS_PER_SECOND).sender == fresh[-1].id


@pytest.mark.slow
def test_datagram_of_a_member_with_a_new_record_passes_a_flood_of_newcomers() -> None:
    """Its refutation is exempt from the rate limit, but a stranger's datagram under its ID is not."""
    receiver, known = Node("receiver"), Node("known")
    receiver.learn(known)
    for number in range(NEWCOMERS_BURST):
        opened(receiver, Node(f"n{number}").seal(receiver))
    stranger = Node("stranger")
    stranger.record = known.record
    stranger.gate._id = known.id
    assert reason(receiver, stranger.seal(receiver)) is DropReason.INTRODUCTION_BUDGET
    datagram = known.seal(receiver)
    assert opened(receiver, datagram).introduction == known.record
    assert reason(receiver, datagram) is DropReason.REPLAYED


def test_datagram_of_a_muted_sender_is_dropped_until_the_end() -> None:
    one, other = make_pair()
    other.gate.mute(one.id, 60.0)
    assert reason(other, one.seal(other), 59.0) is DropReason.MUTED
    one.gate.forget_answer(other.id)
    assert reason(other, one.seal(other), 59.0) is DropReason.MUTED
    assert opened(other, one.seal(other), 60.0)


def test_datagram_revoked_sender_is_dropped() -> None:
    one, other = make_pair()
    other.revoked.add(one.id)
    assert reason(other, one.seal(other)) is DropReason.REVOKED
    one.gate.forget_answer(other.id)
    assert reason(other, one.seal(other)) is DropReason.REVOKED


def test_datagram_of_a_twin_leaves_the_replay_window_unchanged() -> None:
    """An introduction of a twin that is held back leaves the replay window of the present process as it is.

    The twin's later start would otherwise make all that the present process sends look like replays.
    """
    one, other = make_pair()
    twin = Node("one", start=NOW_MS + 1)
    twin.learn(other)
    other.held_back.add(one.id)
    found = opened(other, twin.seal(other, b"ping"))
    assert (found.introduction, found.payload) == (twin.record, EMPTY_PACKET)
    assert opened(other, one.seal(other, b"still here")).payload == b"still here"
    other.held_back.clear()
    assert opened(other, twin.seal(other, b"ping")).payload == b"ping"
    assert reason(other, one.seal(other, b"still here")) is DropReason.REPLAYED


def test_datagram_unknown_sender_is_dropped_until_known() -> None:
    one, other = make_pair()
    other.gate.forget_peer(one.id)
    del other.keys[one.id]
    assert reason(other, one.seal(other)) is DropReason.UNKNOWN_SENDER
    other.learn(one)
    assert opened(other, one.seal(other))


def test_datagram_start_can_only_grow() -> None:
    """A node that learns of a later start of itself raises its own; a smaller one raises InvalidRequest."""
    one, other = make_pair()
    former = one.seal(other)
    one.gate.restart(NOW_MS + 5)
    assert opened(other, one.seal(other))
    assert reason(other, former) is DropReason.REPLAYED
    for start in (NOW_MS + 5, NOW_MS, 1 << 64):
        with pytest.raises(InvalidRequest):
            one.gate.restart(start)
