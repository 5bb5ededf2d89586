"""The work of one turn, whatever comes in: lines of Python, signatures and frames, among few members and among many.

`python -m benchmarks micro --only turn` gives the time of the same turns.
"""

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from shoal.benchmarks.micro.insider import Insider, Turn
from shoal.benchmarks.micro.material import Author, make_authors, make_keyring
from shoal.benchmarks.micro.subjects.turn import TURNS
from shoal.protocol.swim.effects import Effect, Send, StreamSend
from shoal.protocol.swim.facts.store import FACTS_MAX, FACTS_TOTAL_MAX
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.timers import DUE_AT_ONCE
from shoal.protocol.wire.statement import SIGNATURE_SIZE
from shoal.protocol.wire.sync import CLAIMS_SIZE_MAX
from tests.support.effort import long_cases
from tests.support.work import count_lines

FEW, MANY = 60, 1_500
SORTS_MEMBERS = ("a sync that lacks all members", "a sync's next frame")
"""Compare a listing with the list: each member in it costs some lines."""
SERVES_TIMERS = ("a timer that reaps all members", "a timer that ends all suspicions")
"""Serve a timer for each member, as many as one turn may; each may send a ping."""
ENDS_FACTS = {
    "a sync that ends all facts by watermarks": FACTS_MAX,
    "a sync that revokes the owner of all facts": FACTS_TOTAL_MAX,
    "a sync that ends the facts of many by watermarks": FACTS_TOTAL_MAX,
    "a sync that revokes many owners of facts": FACTS_TOTAL_MAX,
}
"""How many at the most."""
EXPENSIVE = (*ENDS_FACTS, "a sync that lacks the last of all facts")
"""These fill the fact store first, which takes seconds."""
LINES_MAX = 100_000
"""Some 5 ms, without signatures."""
LINES_EACH_MAX = 20
"""For a fact that is ended, or a member that is looked at."""
SENDS_MAX = 40


@dataclass(frozen=True, slots=True)
class Work:
    """What one turn did."""

    line_count: int
    signature_count: int
    frame_count: int
    datagram_count: int


@pytest.fixture(scope="module")
def cluster() -> tuple[Keyring, list[Author]]:
    """Make a cluster of many."""
    keyring = make_keyring()
    return keyring, make_authors(keyring, MANY)


def _work(keyring: Keyring, authors: list[Author], prepare: Callable[[Insider], Turn]) -> Work:
    insider = Insider(keyring, authors)
    turn, verifier = prepare(insider), insider.side.verifier
    before = verifier.verified_count
    effects: list[Effect] = []
    lines = count_lines(lambda: effects.extend(turn()))
    kinds = [type(effect) for effect in effects]
    return Work(lines, verifier.verified_count - before, kinds.count(StreamSend), kinds.count(Send))


@pytest.mark.parametrize("name", [*(name for name in TURNS if name not in EXPENSIVE), *long_cases(*EXPENSIVE)])
def test_turn_is_bounded(cluster: tuple[Keyring, list[Author]], name: str) -> None:
    """It does no more among many than among few, but where it reads the whole list; and no more than a turn may."""
    keyring, authors = cluster
    few, many = (_work(keyring, authors[:size], TURNS[name]) for size in (FEW, MANY))
    grows = LINES_EACH_MAX * (MANY - FEW) if name in SORTS_MEMBERS else 0
    factor = DUE_AT_ONCE / (FEW - 2) if name in SERVES_TIMERS else 1.0
    assert many.line_count <= 1.1 * factor * few.line_count + 1_000 + grows
    for work in (few, many):
        assert work.line_count <= LINES_MAX + LINES_EACH_MAX * ENDS_FACTS.get(name, 0)
        assert work.signature_count <= CLAIMS_SIZE_MAX // SIGNATURE_SIZE
        assert work.frame_count <= 1
        assert work.datagram_count <= (DUE_AT_ONCE if name in SERVES_TIMERS else SENDS_MAX)
