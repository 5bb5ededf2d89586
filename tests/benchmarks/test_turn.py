"""The work per input is bounded in small and large clusters, measured in lines of Python, signatures and frames.

`python -m benchmarks micro --only turn` times the same inputs.
"""

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from shoal.benchmarks.micro.insider import Insider, Turn
from shoal.benchmarks.micro.material import Author, make_authors, make_keyring
from shoal.benchmarks.micro.subjects.turn import TURNS
from shoal.protocol.swim.effects import Effect, Send, StreamSend
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.members.fact_store import FACTS_MAX, FACTS_TOTAL_MAX
from shoal.protocol.swim.timers import DUE_AT_ONCE
from shoal.protocol.wire.statement import SIGNATURE_SIZE
from shoal.protocol.wire.sync import CLAIMS_SIZE_MAX
from tests.support.effort import long_cases
from tests.support.work import count_lines

FEW, MANY = 60, 1_500
SORTS_MEMBERS = ("a sync that lacks all members", "a sync's next frame")
"""These compare a listing with the member list, at a few lines per member."""
SERVES_TIMERS = ("a timer that reaps all members", "a timer that ends all suspicions")
"""These fire one timer per member, up to the limit per iteration. Each may send a ping."""
ENDS_FACTS = {
    "a sync that ends all facts by watermarks": FACTS_MAX,
    "a sync that revokes the owner of all facts": FACTS_TOTAL_MAX,
    "a sync that ends the facts of many by watermarks": FACTS_TOTAL_MAX,
    "a sync that revokes many owners of facts": FACTS_TOTAL_MAX,
}
"""The maximum number of facts that each input deletes."""
EXPENSIVE = (*ENDS_FACTS, "a sync that lacks the last of all facts")
"""These fill the fact store first, which takes seconds."""
LINES_MAX = 100_000
"""About 5 ms, excluding signatures."""
LINES_EACH_MAX = 20
"""Per deleted fact or examined member."""
SENDS_MAX = 40


@dataclass(frozen=True, slots=True)
class Work:
    """The work done for one input."""

    line_count: int
    signature_count: int
    frame_count: int
    datagram_count: int


@pytest.fixture(scope="module")
def cluster() -> tuple[Keyring, list[Author]]:
    """Create a large cluster."""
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


@pytest.mark.slow
@pytest.mark.parametrize("name", [*(name for name in TURNS if name not in EXPENSIVE), *long_cases(*EXPENSIVE)])
def test_work_per_input_is_bounded(cluster: tuple[Keyring, list[Author]], name: str) -> None:
    """The work is independent of cluster size, except for inputs that scan the whole list."""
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
