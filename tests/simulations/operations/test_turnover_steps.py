"""The steps of turnover do what they say, and generated histories use them until no original host is left."""

import pytest
import trio
from click.testing import CliRunner

from shoal.simulations.cli.root import simulations
from shoal.simulations.histories.generate import generate, smaller_steps
from shoal.simulations.histories.history import WRITES, History, Operation
from shoal.simulations.histories.runner import DAY_S, Runner
from shoal.simulations.histories.turnover_episodes import turnover_history
from shoal.simulations.histories.virtual_site import VirtualSite
from shoal.simulations.operations import simulate, simulated

ENDINGS = (Operation.LEAVE, Operation.SCALE_DOWN, Operation.CRASH, Operation.LOSE, Operation.RECREATE)


def after(text, look):
    """Run a history without violations, and return what an async function finds in its cluster."""
    history = History.parse(text)

    async def script(cluster):
        runner = Runner(history, VirtualSite(cluster, history))
        await runner.run()
        assert not runner.oracle.violations
        return await look(cluster)

    return simulate(script, **history.settings)


def test_a_fifth_of_the_seeds_have_turnover():
    assert sum(bool(generate(seed).entries) for seed in range(301, 401)) == 20


def test_every_original_host_ends():
    for seed in range(1, 31):
        history = turnover_history(seed)
        ended = {name for step in history.steps if step.operation in ENDINGS for name in step.names}
        assert ended >= {f"n{number + 1}" for number in range(history.nodes)}


def test_shrinker_keeps_a_write_on_its_entry():
    smaller = smaller_steps(History.parse("lan 2; put-entry 2 n1 n2; delete-entry 3 n1"))
    assert {step.amount for history in smaller for step in history.steps if step.operation in WRITES} == {2, 3}


def test_turnover_and_a_given_history_exclude_each_other():
    assert "exclude" in CliRunner().invoke(simulations, ["operations", "--turnover", "--history", "lan 1"]).output


@pytest.mark.slow
def test_write_goes_to_the_datacenter_of_the_last_machine():
    async def look(cluster):
        names = ("ext1-dc1.service.dc1", "ext2-dc1.service.dc1", "ext1-dc2.service.dc2")
        return [(await cluster["n2"].dig(f"{name}.consul")).records for name in names]

    history = "lan 2 dc2=n2; put-entry 1 n1; put-entry 2 n1; put-entry 1 n1 n2; put-entry 1 n1; delete-entry 2 n1"
    assert after(history, look) == [["10.8.0.4"], [], ["10.8.0.3"]]


@pytest.mark.slow
def test_replacement_gets_the_address_and_a_pruned_member_is_unlisted():
    async def look(cluster):
        return cluster["n3"].address, cluster["n1"].statuses()

    assert after("lan 2; replace n2; prune n1", look) == ("10.0.0.2", {"n1": "alive", "n3": "alive"})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("steps", "addresses"),
    [
        ("recreate n1", []),
        ("restore n1", ["10.8.0.2"]),
    ],
)
def test_lone_host_keeps_only_what_is_on_its_disk(steps, addresses):
    async def look(cluster):
        return (await cluster["n1"].dig("ext1-dc1.service.consul")).records

    assert after(f"lan 1; put-entry 1 n1; put-entry 1 n1; {steps}", look) == addresses


@pytest.mark.slow
@pytest.mark.parametrize("save", ["snapshot", "backup"])
def test_restore_brings_back_the_saved_entries_even_after_a_wipe(save):
    async def look(cluster):
        return (await cluster["n1"].dig("ext1-dc1.service.consul")).records

    assert after(f"lan 1; put-entry 1 n1; {save} n1; put-entry 1 n1; recreate n1; restore n1", look) == ["10.8.0.1"]


@pytest.mark.slow
def test_later_machines_have_the_skipped_days_too():
    async def look(cluster):
        return [round((one.host.wall_time() - cluster["n1"].host.wall_time()) / DAY_S) for one in cluster.machines]

    assert after("lan 1; skip-days 45; add", look) == [0, 0]


@simulated(nodes=1)
async def test_skipped_time_passes_on_the_clocks_but_not_for_timers(cluster):
    [machine] = cluster.machines
    wall, uptime, now = machine.host.wall_time(), machine.host.uptime_s(), trio.current_time()
    machine.skip_time(DAY_S)
    assert machine.host.wall_time() - wall == pytest.approx(DAY_S)
    assert machine.host.uptime_s() - uptime == pytest.approx(DAY_S)
    assert trio.current_time() == now
