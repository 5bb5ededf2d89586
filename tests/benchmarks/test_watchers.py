"""A change counts as seen only while every watcher has it."""

from shoal.benchmarks.discovery.agents import Agent
from shoal.benchmarks.discovery.watchers import Watchers, parse_listing


def test_watcher_that_lost_the_change_again_keeps_the_clock_running():
    right = parse_listing(b'[{"Node": {"Node": "n1"}, "Service": {"ID": "web"}, "Checks": []}]')
    watchers = Watchers([Agent("a", 0, 0), Agent("b", 0, 0)])
    expectation = watchers.expect(lambda listing: ("n1", "web") in listing)
    watchers.record("a", right)
    watchers.record("a", frozenset())
    watchers.record("b", right)
    assert not expectation.met.is_set()
    watchers.record("a", right)
    assert expectation.met.is_set()
