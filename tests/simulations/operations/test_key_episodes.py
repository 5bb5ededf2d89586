"""The generated histories find defects in the rotations of a young cluster."""

from dataclasses import replace

import pytest

from shoal.node.view.member_list import MemberList
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.simulations.histories.generate import generate
from shoal.simulations.histories.trial import HistoryTrial

pytestmark = pytest.mark.slow


def issuer_is_a_newcomer_to_itself(patch):
    patch(KeySharing, "_stands", lambda self, change, other: change.issuer in self.admitted(other))


def stored_age_ends_at_the_join(patch):
    patch(MemberList, "_store_when_settled", lambda *_: None)


@pytest.mark.long
@pytest.mark.parametrize(("plant", "seed"), [(issuer_is_a_newcomer_to_itself, 21), (stored_age_ends_at_the_join, 61)])
def test_generated_history_fails_only_with_the_defect(monkeypatch, plant, seed):
    history = replace(generate(seed), has_drill=False)
    assert not HistoryTrial.of(seed, history).run().violations
    plant(monkeypatch.setattr)
    assert HistoryTrial.of(seed, history).run().violations
