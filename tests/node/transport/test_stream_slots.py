"""Eviction when all stream slots are taken. An established member with one or two streams is never evicted."""

from collections.abc import Callable

import pytest

from shoal.node.transport.stream_slots import PROVEN_MAX, UNPROVEN_MAX, StreamSlots
from shoal.protocol.ulid import MemberId


def peer(number: int) -> MemberId:
    """Return an id by number; those below 1,000 are members, known for as many seconds."""
    return MemberId(number.to_bytes(16, "big"))


def number_of(id: MemberId) -> int:
    """Return the number of an id."""
    return int.from_bytes(id, "big")


MEMBERS = [peer(number) for number in range(100, 100 + PROVEN_MAX)]
STRANGERS = [peer(number) for number in range(1_000, 1_000 + PROVEN_MAX)]
OLD, YOUNG = peer(999), peer(1)
HALF = PROVEN_MAX // 2


def places(*peers: MemberId) -> StreamSlots[int]:
    """Return places with a stream of each, in this order."""
    held: StreamSlots[int] = StreamSlots(lambda id: number_of(id) < 1_000, lambda id: float(number_of(id)))
    for stream, id in enumerate(peers):
        assert held.open(stream) is None
        assert held.prove(stream, id) is None
    return held


HELD: dict[str, tuple[list[MemberId], MemberId, int]] = {
    "the oldest stranger, where they have more than half": ([*MEMBERS[:10], *STRANGERS[:54]], OLD, 10),
    "the oldest stranger for the next": ([*MEMBERS[:HALF], *STRANGERS[:HALF]], STRANGERS[60], HALF),
    "of members that which has most": ([*MEMBERS[:HALF], *[MEMBERS[5]] * 2, *STRANGERS[: HALF - 2]], OLD, 5),
    "of eight that hold eight each the youngest": ([MEMBERS[number % 8] for number in range(PROVEN_MAX)], OLD, 0),
    "of members that have one each the one known for the shortest time": (list(MEMBERS), OLD, 0),
    "the newcomer itself, if that is the youngest": (list(MEMBERS), YOUNG, PROVEN_MAX),
    "a member, and no stranger in its half": ([*STRANGERS[:HALF], *MEMBERS[:HALF]], OLD, HALF),
}


@pytest.mark.parametrize(("peers", "newcomer", "expected"), HELD.values(), ids=HELD)
def test_eviction_goes_by_standing_then_stream_count_then_age(
    peers: list[MemberId], newcomer: MemberId, expected: int
) -> None:
    held = places(*peers)
    assert len(held) == PROVEN_MAX
    assert held.open(PROVEN_MAX) is None
    assert held.prove(PROVEN_MAX, newcomer) == expected
    assert len(held) == PROVEN_MAX


@pytest.mark.parametrize("choose", [lambda number: STRANGERS[number % 8], lambda number: MEMBERS[number % 8]])
def test_member_gets_a_slot_while_eight_identities_flood_streams(choose: Callable[[int], MemberId]) -> None:
    held = places(*map(choose, range(PROVEN_MAX)))
    for stream in range(PROVEN_MAX, PROVEN_MAX + 40):
        held.open(stream)
        assert held.prove(stream, OLD if stream == PROVEN_MAX else choose(stream)) not in (None, PROVEN_MAX)


def test_known_members_keep_their_slots_against_many_new_identities() -> None:
    held = places(*MEMBERS)
    for stream in range(PROVEN_MAX, 3 * PROVEN_MAX):
        held.open(stream)
        surplus = held.prove(stream, OLD if stream == PROVEN_MAX else MEMBERS[stream % PROVEN_MAX])
        assert surplus not in (None, PROVEN_MAX)


def test_unproven_connections_displace_only_each_other() -> None:
    held = places(*MEMBERS)
    ended = [held.open(stream) for stream in range(1_000, 1_000 + UNPROVEN_MAX + 3)]
    assert ended == [None] * UNPROVEN_MAX + [1_000, 1_001, 1_002]
    held.close(1_003)
    assert held.open(5_000) is None
