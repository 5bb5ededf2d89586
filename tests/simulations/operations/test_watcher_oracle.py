"""The oracle catches a cut-off node that shrinks a watcher's backends, and one that fails more than it must."""

import pytest

from shoal.api.facade.catalog import CatalogView
from shoal.node.view.completeness import Completeness
from shoal.simulations.histories.named import NAMED
from tests.simulations.operations.planted import broken_rules, run

pytestmark = pytest.mark.slow

CUT_OFF = str(NAMED["watcher-cut-off"])
TWO_SITES = str(NAMED["watcher-cut-off-from-two-sites"])
WITH_A_PEER = "lan 5; register n2 n3 n4 n5; wait 10; lose n3 n4 n5; wait 40"


def unheard_members_count_as_responsive(patch):
    patch(CatalogView, "is_responsive", lambda _, node: not node.is_failed)


def own_instance_does_not_count(patch):
    patch(CatalogView, "is_responsive", lambda self, node: not (node.is_failed or self.completeness.is_cut_off))


def any_doubt_counts_as_being_cut_off(patch):
    patch(Completeness, "is_cut_off", property(lambda self: self.is_partial))
    patch("shoal.node.view.isolation_grace.IsolationGrace._is_alone", property(lambda self: self._peers.doubts_loss))


@pytest.mark.parametrize(
    ("plant", "history", "rule"),
    [
        pytest.param(unheard_members_count_as_responsive, CUT_OFF, "watcher/shrunk", id="backends drop one by one"),
        pytest.param(unheard_members_count_as_responsive, TWO_SITES, "watcher/shrunk", id="in two datacenters"),
        pytest.param(own_instance_does_not_count, CUT_OFF, "one-story/lookups", id="error beside a local instance"),
        pytest.param(any_doubt_counts_as_being_cut_off, WITH_A_PEER, "one-story/lookups", id="error despite a peer"),
    ],
)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history, until_rule=rule)


@pytest.mark.parametrize("history", [CUT_OFF, TWO_SITES, WITH_A_PEER], ids=["cut off", "two sites", "with a peer"])
def test_history_is_clean_without_the_defect(history):
    result = run(history)
    assert not result.violations
    assert bool(result.counts.get("lookups that must keep their backends")) == (history != WITH_A_PEER)
