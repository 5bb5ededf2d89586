"""What the others conclude about a node that is restarted or paused for an exact time."""

import pytest
import trio

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.operations import simulated

RESTART_S = 2.0
"""The longest RestartSec of a released unit."""
WOKEN_WITHIN_S = 5.0
"""The promise: the time from SIGCONT until all show those members alive that they had failed."""


def record(machines, changes, *kinds):
    """Append the changes that the current processes of these machines publish from now on."""
    for machine in machines:
        machine.node.facade._node.event_log.subscribe(changes.append, *kinds)
    return changes


def all_alive(cluster):
    wanted = {machine.name: "alive" for machine in cluster.machines}
    return all(machine.statuses() == wanted for machine in cluster.machines)


@pytest.mark.slow
@simulated(nodes=4, profile="lan")
async def test_systemd_style_restart_is_not_a_failure(cluster):
    """With default settings, a node that is killed and started again after RestartSec is not declared failed."""
    verdicts = record(cluster.machines, [], ChangeKind.FAILED)
    for name in ("n2", "n4", "n3"):
        victim = cluster[name]
        await victim.crash()
        await trio.sleep(RESTART_S)
        await victim.start()
        record([victim], verdicts, ChangeKind.FAILED)

        def all_show_the_new_process(new=victim.node.local):
            rows = (row for one in cluster.machines for row in one.node.members() if row.id == new.id)
            return all(row.incarnation >= new.incarnation for row in rows)

        await cluster.until(lambda: all_show_the_new_process() and all_alive(cluster), 15)
        assert verdicts == []


@pytest.mark.slow
@simulated(nodes=5, profile="local")
async def test_long_pause_accuses_nobody_and_returns(cluster):
    """A process stopped for 20 s is failed meanwhile, accuses no member afterwards, and is alive within 5 s."""
    paused = cluster["n3"]
    accusations = record(cluster.machines, [], ChangeKind.SUSPECT, ChangeKind.FAILED)
    await paused.pause()
    await trio.sleep(20)
    await cluster.until(lambda: all(one.statuses()["n3"] == "failed" for one in cluster.machines if one != paused), 1)
    paused.resume()
    await cluster.until(lambda: all_alive(cluster), WOKEN_WITHIN_S)
    assert {change.name for change in accusations} == {"n3"}
