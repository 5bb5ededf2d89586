"""The overflow store: which owner is evicted when it is full, and the cost of finding that owner."""

import pytest

from shoal.protocol.swim.members import fact_overflow as beside
from shoal.protocol.swim.members.fact_overflow import OverflowStore
from shoal.protocol.ulid import MemberId
from tests.protocol.wire.fact_sample import sign_fact
from tests.protocol.wire.sample import author

COUNT = 200


def test_newest_owner_is_evicted_without_a_full_scan(monkeypatch: pytest.MonkeyPatch) -> None:
    facts = [sign_fact(author(1 + number * 7 % COUNT), b"k", 1, b"v") for number in range(COUNT)]
    monkeypatch.setattr(beside, "OVERFLOW_TOTAL_MAX", COUNT * len(facts[0].raw))
    asked: list[MemberId] = []

    def known_s(id: MemberId) -> float:
        asked.append(id)
        return -id[-1]

    held = OverflowStore()
    assert not any(held.keep(fact, known_s) for fact in facts)
    asked.clear()
    assert [fact.owner for fact in held.keep(sign_fact(author(0), b"k", 1, b"v"), known_s)] == [author(COUNT).id]
    assert len(asked) <= 1 + COUNT.bit_length()
