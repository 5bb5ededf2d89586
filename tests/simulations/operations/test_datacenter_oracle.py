"""The oracle catches defects that show only with several datacenters."""

import pytest

from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.failover import Failover
from shoal.api.facade.lookup import Lookup
from shoal.node.health import census
from shoal.node.view.datacenters import PeerDatacenters
from shoal.protocol.catalog.read_policy import ReadState
from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial

OUTAGE = "lan 2 dc2=n2; register n1 n2; wait 2; fail-check n1; wait 22; pass-check n1; wait 2"


def dns_lists_every_datacenter(patch):
    patch(CatalogView, "is_in", lambda *_: True)
    patch(Lookup, "covers", lambda *_: True)


def queries_never_fail_over(patch):
    patch(Failover, "_alternatives", lambda *_: ())


def queries_never_return_home(patch):
    select, moved_to = Failover.select, {}

    def select_and_stay(self, candidates, origin=""):
        candidates = list(candidates)
        key = (self, frozenset(one.service.value.name for one in candidates))
        selection = yield from select(self, candidates, moved_to.get(key, origin))
        if selection.instances:
            moved_to[key] = selection.datacenter
        return selection

    patch(Failover, "select", select_and_stay)


def queries_never_doubt(patch):
    patch(Failover, "state", lambda *_: ReadState())


def every_datacenter_is_doubted(patch):
    patch(PeerDatacenters, "trusted", lambda *_: frozenset())


def first_datacenter_is_never_doubted(patch):
    patch(PeerDatacenters, "trusted", lambda *_: frozenset({"dc1"}))


def status_adds_up_the_datacenters(patch):
    make_host = census.Host
    patch(census, "Host", lambda _datacenter, *rest, **fields: make_host("dc1", *rest, **fields))


@pytest.mark.long
@pytest.mark.parametrize(
    ("plant", "history", "rule"),
    [
        (dns_lists_every_datacenter, OUTAGE, "datacenter/foreign"),
        (queries_never_fail_over, OUTAGE, "failover/away"),
        (queries_never_fail_over, "lan 3 dc2=n2 dc3=n3; register n3; wait 2", "failover/away"),
        (queries_never_return_home, OUTAGE, "failover/home"),
        (queries_never_doubt, "lan 3 dc2=n3; lose n1 n2; wait 15", "failover/denied"),
        (every_datacenter_is_doubted, "lan 3 dc2=n3; lose n1 n2; wait 15", "datacenter/doubted"),
        (first_datacenter_is_never_doubted, "lan 3 dc2=n3; lose n2 n3; wait 15", "datacenter/denied"),
        (status_adds_up_the_datacenters, OUTAGE, "datacenter/status"),
    ],
)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    result = HistoryTrial.of(1, History.parse(history), until_rule=rule).run()
    assert rule in {violation.checker for violation in result.violations}


@pytest.mark.slow
def test_site_that_loses_its_uplink_before_the_first_sync_may_doubt_itself_briefly():
    """n1 has had a ping from n2, but lacks the external nodes of dc1 that n2 may have accepted meanwhile."""
    history = History.parse("wan 2 dc2=n2; reboot n1 n2; cut n1 n2; wait 45")
    assert not HistoryTrial.of(1, history).run().violations


@pytest.mark.slow
def test_node_that_joins_long_after_its_start_may_doubt_its_datacenter_until_its_first_sync():
    """n1 has left, and remembers nobody. Until it has a peer's member list, it cannot know that it is alone in dc1."""
    history = History.parse("wan 3 dc2=n2,n3; leave n1; wait 10; lose n2 n3; start n1; wait 76; start n2 n3; wait 20")
    assert not HistoryTrial.of(1, history).run().violations
