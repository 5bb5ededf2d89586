"""Earlier pauses and stalls do not delay the verdict on a dead host. Times are virtual, and every seed must pass."""

import pytest

from tests.simulations import bad_days
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

seeds = pytest.mark.parametrize("seeds", [range(1, 6), *long_cases(range(6, 101))], ids=str)


@seeds
def test_rack_that_dies_after_one_of_its_hosts_has_paused(seeds):
    assert max(bad_days.rack_after_pause(seed)[-1] for seed in seeds) <= 10


def test_observer_that_misses_a_confirmation_relies_on_its_own_probe():
    assert bad_days.rack_after_pause(62)[-1] <= 10


@seeds
def test_rack_that_dies_while_every_host_keeps_stalling(seeds):
    assert max(bad_days.rack_during_stalls(seed)[-1] for seed in seeds) <= 12


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_member_that_has_stalled_agrees_with_the_others(seed):
    first_s, *_, last_s = bad_days.host_after_stalls(seed)
    assert last_s - first_s <= 1.5


@seeds
def test_short_outage_with_loss_and_stalls_fails_nobody(seeds):
    assert [seed for seed in seeds if bad_days.false_verdicts_of_an_outage(seed)] == []
