"""The oracle catches a cut-off node that shrinks a watcher's backends, and one that fails more than it must."""

import pytest
from msgspec.structs import replace

from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.lookup import restore_remnant
from shoal.node.view.completeness import Completeness
from shoal.protocol.catalog.read_policy import Result
from shoal.simulations.histories.named import NAMED
from tests.simulations.operations.planted import broken_rules, run

pytestmark = pytest.mark.slow

CUT_OFF = str(NAMED["watcher-cut-off"])
TWO_SITES = str(NAMED["watcher-cut-off-from-two-sites"])
TWO_HOSTS = str(NAMED["watcher-cut-off-with-a-peer"])
WITH_A_PEER = "lan 5; register n2 n3 n4 n5; wait 10; lose n3 n4 n5; wait 40"
FAILING = "lan 2; register n1 n2; fail-check n2; wait 5"


def unheard_members_count_as_responsive(patch):
    patch(CatalogView, "is_responsive", lambda _, node: not node.is_failed)


def own_instance_does_not_count(patch):
    patch(CatalogView, "is_responsive", lambda self, node: not (node.is_failed or self.completeness.is_cut_off))


def any_doubt_counts_as_being_cut_off(patch):
    patch(Completeness, "is_going_silent", lambda self, _: self.doubts_loss)


def only_a_lone_node_keeps_backends(patch):
    patch(Completeness, "is_going_silent", lambda self, _: self.is_cut_off)


def dns_shrinks(patch):
    def restore_nothing(*_):
        yield

    patch("shoal.api.dns.zone.restore_remnant", restore_nothing)


def dns_fails(patch):
    def restore_no_instance(facade, lookup):
        former = yield from restore_remnant(facade, lookup)
        return former and replace(former, instances=[])

    patch("shoal.api.dns.zone.restore_remnant", restore_no_instance)


def embedding_shrinks(patch):
    def classify_by_size(*_, is_empty):
        yield
        return Result.NOTHING if is_empty else Result.ORDINARY

    patch("shoal.embedding.instance.classify", classify_by_size)


def nomad_lists_critical_instances(patch):
    patch("shoal.api.nomad.service.available", lambda _, node, services: () if node.is_failed else services)


@pytest.mark.long
@pytest.mark.parametrize(
    ("plant", "history", "rule"),
    [
        pytest.param(unheard_members_count_as_responsive, CUT_OFF, "watcher/shrunk", id="backends drop one by one"),
        pytest.param(unheard_members_count_as_responsive, TWO_SITES, "watcher/shrunk", id="in two datacenters"),
        pytest.param(own_instance_does_not_count, CUT_OFF, "one-story/lookups", id="error beside a local instance"),
        pytest.param(any_doubt_counts_as_being_cut_off, WITH_A_PEER, "one-story/lookups", id="error despite a peer"),
        pytest.param(only_a_lone_node_keeps_backends, TWO_HOSTS, "watcher/shrunk", id="two hosts are cut off"),
        pytest.param(dns_shrinks, CUT_OFF, "watcher/shrunk", id="only DNS shrinks"),
        pytest.param(dns_fails, CUT_OFF, "watcher/dns", id="DNS fails early"),
        pytest.param(embedding_shrinks, CUT_OFF, "watcher/shrunk", id="only embedding shrinks"),
        pytest.param(nomad_lists_critical_instances, FAILING, "one-story/lookups", id="Nomad ignores checks"),
    ],
)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history, until_rule=rule)


@pytest.mark.parametrize(
    "history",
    [CUT_OFF, TWO_SITES, pytest.param(TWO_HOSTS, marks=pytest.mark.long), WITH_A_PEER],
    ids=["cut off", "two sites", "two hosts", "with a peer"],
)
def test_history_is_clean_without_the_defect(history):
    result = run(history)
    assert not result.violations
    assert bool(result.counts.get("lookups that must keep their backends")) == (history != WITH_A_PEER)
