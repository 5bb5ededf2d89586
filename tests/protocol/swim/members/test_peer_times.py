"""Per-member measurements: round-trip times are smoothed, and dropped when the member is removed."""

import pytest

from shoal.protocol.swim.members.peer_times import TimesTable
from tests.protocol.wire.sample import author

A, B = (author(index).id for index in range(1, 3))


def test_round_trip_is_smoothed() -> None:
    """The first round trip is taken as it is; each later one counts a quarter."""
    times = TimesTable()
    times.of(A).add(0.1)
    assert times.rtt_s(A) == pytest.approx(0.1)
    times.of(A).add(0.2)
    assert times.rtt_s(A) == pytest.approx(0.125)
    assert (times.rtt_s(B), times.find(B), list(times)) == (None, None, [A])


def test_forgotten_member_starts_a_new_average() -> None:
    """A forgotten member's next round trip is taken as its first; to forget an unknown member does nothing."""
    times = TimesTable()
    times.of(A).add(0.1)
    times.forget(A)
    times.forget(A)
    times.of(A).add(0.2)
    assert times.rtt_s(A) == pytest.approx(0.2)
