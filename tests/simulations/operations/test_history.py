"""Generating, writing and reading histories."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.simulations.histories.bounds import PROFILES
from shoal.simulations.histories.generate import (
    LONG_UPTIME_S,
    NIGHT_S,
    SHRINK_PASSES,
    generate,
    generate_small,
    plainer_cluster,
)
from shoal.simulations.histories.history import History, Operation
from shoal.simulations.histories.paging_episodes import add_paging_steps

HISTORIES = [generate(seed) for seed in range(1, 101)]


def test_a_hundred_seeds_cover_every_operation_size_and_profile():
    assert {step.operation for history in HISTORIES for step in history.steps} == set(Operation)
    assert {history.nodes for history in HISTORIES} > set(range(1, 11))
    assert {history.profile for history in HISTORIES} == set(PROFILES)
    assert any(step.seconds > history.reap_after_s for history in HISTORIES for step in history.steps)


@pytest.mark.parametrize(
    "option",
    [
        "is_seeded",
        "shares_seeds",
        "is_skewed",
        "host_timeout_s",
        "restart_grace_s",
        "link_timeout_s",
        "has_first_seed",
        "catalog_limit",
        "in_dc2",
        "in_dc3",
        "chosen_reap_after_s",
        "ephemeral",
        "bystanders",
        "has_balancers",
        "handler_queue",
        "without_services",
        "devices",
    ],
)
def test_a_hundred_seeds_cover_every_option(option):
    assert {bool(getattr(history, option)) for history in HISTORIES} == {False, True}


def test_a_hundred_seeds_cover_long_uptimes_and_nights_without_any_node():
    assert {step.seconds for history in HISTORIES for step in history.steps} >= {LONG_UPTIME_S, NIGHT_S}


def test_written_history_may_have_up_to_eighteen_nodes():
    assert str(History.parse("lan 18; stop n10 n18")) == "lan 18; stop n10 n18"
    with pytest.raises(InvalidRequest):
        History.parse("lan 19")


def test_machine_keeps_its_datacenter_when_the_shrinker_renumbers_it():
    smaller = map(str, plainer_cluster(History.parse("lan 3 dc2=n2,n3; split n3")))
    assert list(smaller) == ["lan 2 dc2=n2; split n2", "lan 2 dc2=n1,n2; split n2", "lan 3; split n3"]


def test_machine_keeps_its_role_when_the_shrinker_renumbers_it():
    history = History.parse("lan 3 ephemeral=n2 bystander=n3; split n2 n3")
    assert str(next(plainer_cluster(history))) == "lan 2 ephemeral=n1 bystander=n2; split n1 n2"


def test_every_generated_history_ends_with_a_drill():
    assert all(history.has_drill for history in HISTORIES)


def test_expectations_and_maintenance_leave_the_other_steps_in_their_order():
    for seed in range(1, 31):
        history = generate_small(seed)
        mixed = iter(add_paging_steps(history, seed).steps)
        assert all(step in mixed for step in history.steps)


@pytest.mark.parametrize("option", ["in_dc2", "has_wrong_clocks", "bystanders", "entries"])
@pytest.mark.parametrize("operation", [Operation.EXPECT, Operation.ENTER_MAINTENANCE])
def test_a_hundred_seeds_mix_expectations_and_maintenance_into_each_kind_of_cluster(option, operation):
    histories = [history for history in HISTORIES if getattr(history, option)]
    assert any(step.operation is operation for history in histories for step in history.steps)


def test_shrinker_renumbers_ring_positions_too():
    smaller = map(str, plainer_cluster(History.parse("lan 3; lose r1; deploy 1 r3")))
    assert list(smaller) == ["lan 2; lose r1; deploy 1 r2"]


def test_options_become_settings():
    history = History.parse("wan 3 restart-grace=45 skewed seeded")
    assert history.settings == {"reap_after": 300, "restart_grace": 45}
    assert (history.timeouts.host_timeout_s, history.timeouts.restart_grace_s) == (30, 45)


@pytest.mark.parametrize(
    "options",
    [
        "fast",
        "host-timeout",
        "host-timeout=0",
        "restart-grace=601",
        "seeded shared-seeds",
        "seeded first-seed",
        "catalog-limit=0",
        "dc2",
        "dc2=n1,",
        "dc2=n19",
        "dc3=r1",
        "dc2=n2 dc3=n2",
        "reap-after=3601",
        "ephemeral",
        "bystander=r1",
        "balancers dc2=n2",
    ],
)
def test_malformed_option_is_rejected(options):
    with pytest.raises(InvalidRequest):
        History.parse(f"lan 3 {options}")


@pytest.mark.slow
def test_generated_and_shrunk_histories_can_be_replayed_from_their_text():
    smaller = [one for history in HISTORIES[:10] for propose in SHRINK_PASSES for one in propose(history)]
    for history in (*HISTORIES, *smaller):
        assert History.parse(str(history)) == history


@pytest.mark.parametrize(
    "step",
    [
        "burn n1",
        "wait",
        "wait -1",
        "wait nan",
        "stop",
        "stop n19",
        "stop n01",
        "add n2",
        "cut n1 n1",
        "deploy n1",
        "deploy 3",
        "drop",
        "drop 16",
        "slow 401 n1",
        "mtu n1",
        "cut-dc n1",
        "clock-ahead n1",
        "clock-behind 49 n1",
        "stop r19",
        "expect web",
        "expect n1 n2",
        "expect svc-* n1",
        "enter-maintenance",
    ],
)
def test_malformed_step_is_rejected(step):
    with pytest.raises(InvalidRequest):
        History.parse(f"lan 3; {step}")
