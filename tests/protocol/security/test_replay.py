"""The replay window against a plain set of the accepted counters."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.security.session import WINDOW, ReplayWindow

COUNTERS = st.integers(0, 3 * WINDOW) | st.integers(0, (1 << 64) - 1)


@pytest.mark.slow
@given(st.lists(COUNTERS, max_size=60))
def test_replay_window_agrees_with_a_set(counters: list[int]) -> None:
    """Exactly the unseen counters within 1,024 of the largest are accepted."""
    window = ReplayWindow()
    seen: set[int] = set()
    for counter in counters:
        expected = counter not in seen and (not seen or counter > max(seen) - WINDOW)
        assert window.accept(1, counter) is expected
        if expected:
            seen.add(counter)


@given(st.lists(st.tuples(st.integers(0, 4), st.integers(0, 8)), max_size=60))
def test_replay_window_never_accepts_twice(datagrams: list[tuple[int, int]]) -> None:
    """No pair of start and counter is accepted twice, and accepted starts never fall."""
    window = ReplayWindow()
    accepted = [datagram for datagram in datagrams if window.accept(*datagram)]
    assert len(accepted) == len(set(accepted))
    starts = [start for start, _ in accepted]
    assert starts == sorted(starts)


def test_replay_window_edge_is_exact() -> None:
    """A counter 1,023 below the largest is accepted, and one 1,024 below is not."""
    window = ReplayWindow()
    assert window.accept(1, 5_000)
    assert window.accept(1, 5_000 - WINDOW + 1)
    assert not window.accept(1, 5_000 - WINDOW)


def test_replay_window_resets_on_a_later_start() -> None:
    """A larger start begins a new window, and counters of the former start are refused."""
    window = ReplayWindow()
    assert window.accept(1, 900)
    assert window.accept(2, 1)
    assert not window.accept(1, 901)
    assert window.accept(2, 900)
