"""The product satisfies the oracle in the named histories, and in a slice of the random ones."""

import pytest

from shoal.protocol.swim.relay.ring import FANOUT
from shoal.simulations.histories.generate import generate_small
from shoal.simulations.histories.history import EPISODE_OPERATIONS, History, Operation
from shoal.simulations.histories.named import NAMED
from shoal.simulations.histories.trial import HistoryTrial

CI_SEEDS = (1, 2, 3, 4, 5, 7, 13, 19)
SMOKE = ("half-failed-then-restart", "join-after-death", "first-of-shared-seeds", "workers-vanish")


def with_mark(name):
    return pytest.param(name, marks=pytest.mark.smoke if name in SMOKE else pytest.mark.slow)


def test_a_named_history_is_large_enough_for_relays():
    assert NAMED["deploys-through-relays"].nodes > FANOUT + 1


@pytest.mark.parametrize("name", [with_mark(name) for name in NAMED])
def test_named_history(name):
    assert not HistoryTrial.of(1, NAMED[name]).run().violations


@pytest.mark.slow
def test_a_sync_with_a_restarted_member_ends_the_doubt_only_once_it_is_listed():
    history = History.parse(
        "wan 3 shared-seeds skewed; deploy 6 n1 n2; wait 19.8; split n2; start n2; wait 41.3; deploy 6 n2; wait 116.6; "
        "stop n2; heal; start n2; wait 1.5"
    )
    assert not HistoryTrial.of(9027, history).run().violations


@pytest.mark.slow
def test_a_sync_with_a_peer_that_withholds_a_member_does_not_remove_it():
    """The restarted n3 syncs with n2, which withholds n5 after the skip. Meanwhile n4 has a complete view."""
    history = History.parse(
        "wan 4 drill; put-entry 3 n3; put-entry 2 n1; wait 18.7; lose n1; prune n4; add; wait 131.7; put-entry 1 n5; "
        "delete-entry 1 n3; wait 16.9; lose n3; wait 90.8; prune n2; put-entry 3 n5; put-entry 3 n2; wait 19.1; "
        "expect-anywhere web n4; skip-days 2; wait 15.5; start n3"
    )
    assert not HistoryTrial.of(8172, history).run().violations


@pytest.mark.slow
def test_a_count_from_before_any_registration_does_not_end_the_wait_for_facts():
    """After the last heal, the restarted n6 gets the first fact of n2 one datagram before the others."""
    history = History.parse(
        "lan 6 drill host-timeout=10 link-timeout=30 dc2=n3,n4 dc3=n5,n6; register n3 n5; external n3 n5; slow-dc 75 "
        "n5 n1 n3; wait 25; register n2; stop n1; split n2; restart n3 n4 n5 n6; start n1; wait 45; heal; "
        "expect-anywhere web n6; slow-dc 75 n5 n1 n3; wait 25; deregister n2; wait 25; register n2; stop n1; split "
        "n2; restart n3 n4 n5 n6; start n1; expect-anywhere web n6; wait 10; heal; slow-dc 75 n5 n1 n3; wait 25; "
        "expect web n5; deregister n2"
    )
    assert not HistoryTrial.of(8193, history).run().violations


@pytest.mark.slow
def test_doubt_counts_from_the_first_verdict_of_overlapping_losses():
    history = History.parse("local 7 host-timeout=40; pause n5; wait 21.8; pause n1 n3 n6 n7; wait 79.9")
    assert not HistoryTrial.of(8256, history).run().violations


@pytest.mark.slow
def test_devices_need_the_bystander_if_it_is_their_last_gateway():
    history = History.parse("lan 4 dial-only=n2,n4 bystander=n1; scale-down n1; lose n3")
    assert not HistoryTrial.of(8309, history).run().violations


@pytest.mark.slow
def test_a_node_that_leaves_before_its_verdict_on_a_former_peer_may_wait_for_that_peer():
    history = History.parse("lan 2 shared-seeds balancers; lose n1 n2; start n1; leave n1; start n1")
    assert not HistoryTrial.of(8366, history).run().violations


def test_random_histories_in_ci_have_network_faults_and_deregistrations():
    histories = [generate_small(seed) for seed in CI_SEEDS]
    assert {step.operation for one in histories for step in one.steps} >= {Operation.SPLIT, *EPISODE_OPERATIONS}
    assert any(history.catalog_limit for history in histories)
    assert any(history.in_dc2 for history in histories)


@pytest.mark.slow
@pytest.mark.parametrize("seed", CI_SEEDS)
def test_random_history(seed):
    assert not HistoryTrial.of(seed, generate_small(seed)).run().violations
