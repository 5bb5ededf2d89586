"""The length of a suspicion: its formulas against values worked out by hand."""

import pytest

from shoal.protocol.swim.detector.suspicion import (
    Suspicion,
    confirmations_expected,
    suspicion_timeout_s,
)
from shoal.protocol.swim.members.awareness import Awareness
from shoal.protocol.swim.settings import Settings, suspicion_shortest_s
from shoal.protocol.swim.sync.anti_entropy import sync_period_s
from tests.protocol.wire.sample import author


@pytest.mark.parametrize(
    ("alpha", "n", "interval", "expected"),
    [
        (4, 1, 1.0, 4.0),
        (4, 10, 1.0, 4.0),
        (4, 100, 1.0, 8.0),
        (4, 1000, 1.0, 12.0),
        (6, 100, 5.0, 60.0),
        (4, 0, 1.0, 4.0),
    ],
)
def test_shortest_suspicion_formula(alpha: int, n: int, interval: float, expected: float) -> None:
    """The shortest timeout is alpha * max(1, log10 n) * interval."""
    assert suspicion_shortest_s(alpha, n, interval) == pytest.approx(expected)


@pytest.mark.parametrize(("n", "expected"), [(1, 0), (2, 0), (3, 0), (4, 2), (5, 2), (100, 2)])
def test_suspicion_expects_no_confirmations_in_tiny_clusters(n: int, expected: int) -> None:
    """Alpha 4 expects two confirmations, and none where fewer than two other members could confirm."""
    assert confirmations_expected(4, n) == expected


@pytest.mark.parametrize(
    ("confirmations", "expected"), [(0, 24.0), (1, 24 - 20 * 0.6309297535714574), (2, 4.0), (3, 4.0), (9, 4.0)]
)
def test_suspicion_timeout_shrinks_with_confirmations(confirmations: int, expected: float) -> None:
    """With ten members (lan) the timeout is 24 s, then 11.4 s, then 4 s, which is the least."""
    assert suspicion_timeout_s(4.0, 24.0, 2, confirmations) == pytest.approx(expected)


def test_failed_members_do_not_lengthen_a_suspicion() -> None:
    """Failed members on the list do not lengthen a suspicion: with two alive it takes 4 s, not 26 s."""
    suspicion = Suspicion.begin(10.0, 1, 2, Settings.lan())
    suspicion.confirm(author(1).id)
    assert suspicion.deadline == 14.0


def test_suspicion_counts_each_accuser_once() -> None:
    """Each accuser counts once: the first starts the suspicion, two confirm it, and a fourth is not needed."""
    suspicion = Suspicion.begin(0.0, 1, 10, Settings.lan())
    wanted = [suspicion.confirm(author(i).id) for i in (1, 1, 2, 2, 3, 4)]
    assert wanted == [True, False, True, False, True, False]
    assert suspicion.deadline == pytest.approx(4.0)


def test_suspicion_without_lifeguard_is_always_the_shortest() -> None:
    """Without LHA-Suspicion the timeout is the shortest one, as in plain SWIM."""
    suspicion = Suspicion.begin(0.0, 1, 10, Settings.lan(lha_suspicion=False))
    assert suspicion.deadline == 4.0
    suspicion.confirm(author(1).id)
    assert suspicion.deadline == 4.0


def test_awareness_stays_within_its_bounds() -> None:
    """The awareness score stays between 0 and 7, and scales a time by score + 1."""
    awareness = Awareness(8)
    awareness.apply_delta(-1)
    assert awareness.score == 0
    awareness.apply_delta(100)
    assert awareness.score == 7
    assert awareness.scale(0.5) == 4.0
    awareness.apply_delta(-1)
    assert awareness.score == 6


def test_awareness_is_constant_when_disabled() -> None:
    awareness = Awareness(8, enabled=False)
    awareness.apply_delta(5)
    assert awareness.scale(1.0) == 1.0


@pytest.mark.parametrize(("n", "factor"), [(1, 1), (32, 1), (33, 2), (64, 2), (65, 3), (1024, 6)])
def test_sync_period_grows_logarithmically(n: int, factor: int) -> None:
    """The sync period grows with the logarithm of the cluster's size, as memberlist's pushPullScale."""
    assert sync_period_s(30.0, n) == 30.0 * factor
