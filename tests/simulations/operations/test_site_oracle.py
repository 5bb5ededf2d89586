"""With three datacenters, the oracle catches wrong timeouts for links and hosts, and failover to the wrong place."""

import pytest

from shoal.api.facade.failover import Failover
from shoal.node.view.datacenter_links import DatacenterLinks
from shoal.protocol.swim.detector.neighbor_check import NeighborCheck
from shoal.protocol.swim.detector.suspicion import Suspicion
from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

TWO_AT_HOME = "lan 4 link-timeout=30 dc2=n3 dc3=n4"
ONE_EACH = "lan 3 dc2=n2 dc3=n3; slow-dc 75 n3 n1 n2"

SHORT_OUTAGE = f"{TWO_AT_HOME}; slow-dc 75 n4 n1 n3; wait 5; split n4; wait 25; heal"
RESTART_IN_OUTAGE = f"{TWO_AT_HOME}; stop n3; split n3; start n3; wait 22; heal"
DEAD_HOST = f"{TWO_AT_HOME}; lose n2; wait 18"
DEAD_SITE = f"{TWO_AT_HOME}; lose n4; wait 48"
CUT_LINK = f"{ONE_EACH}; register n2 n3; wait 10; cut-dc n1 n2; wait 33"
DARK_SITE = f"{ONE_EACH}; external n2 n3; wait 10; lose n2; wait 33"
UNKNOWN_HOME = "lan 3 host-timeout=15 dc2=n3; register n2 n3; wait 6; stop n1 n3; split n2; start n1 n3; wait 12; heal"


def links_get_the_host_timeout(patch):
    patch(Suspicion, "may_be_link", False)


def hosts_get_the_link_timeout(patch):
    patch(NeighborCheck, "begin", lambda *_: None)


def links_get_twice_their_timeout(patch):
    patch(Suspicion, "timeout_s", property(lambda self: max(2 * self.link_s, self.member_s)))


def every_datacenter_is_usable(patch):
    patch(DatacenterLinks, "is_usable", lambda *_: True)


def unknown_home_counts_as_failed(patch):
    patch(Failover, "_has_verdicts", lambda *_: True)


DEFECTS = [
    (links_get_the_host_timeout, SHORT_OUTAGE, "detector/early"),
    (links_get_the_host_timeout, SHORT_OUTAGE, "detector/brief"),
    (hosts_get_the_link_timeout, DEAD_HOST, "dead/live"),
    (links_get_twice_their_timeout, DEAD_SITE, "dead/live"),
    (every_datacenter_is_usable, CUT_LINK, "failover/unusable"),
    (every_datacenter_is_usable, DARK_SITE, "failover/unusable"),
    (unknown_home_counts_as_failed, UNKNOWN_HOME, "failover/unknown-home"),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "history", "rule"), DEFECTS)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    result = HistoryTrial.of(1, History.parse(history), until_rule=rule).run()
    assert rule in {violation.checker for violation in result.violations}


@pytest.mark.parametrize(
    "history", [RESTART_IN_OUTAGE, *long_cases(SHORT_OUTAGE, DEAD_HOST, DEAD_SITE, CUT_LINK, DARK_SITE, UNKNOWN_HOME)]
)
def test_product_keeps_the_promises(history):
    assert not HistoryTrial.of(1, History.parse(history)).run().violations
