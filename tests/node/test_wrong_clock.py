"""A wrong wall clock deletes no stored data, and does not stop retention."""

import pytest
import trio

from shoal.simulations.operations import simulated
from shoal.simulations.operations.host import EPOCH

MONTH_S = 30 * 86_400


async def reboot(machine, monkeypatch, ahead_s):
    """Start with another wall clock, which all machines share."""
    await machine.stop()
    await machine.lose()
    monkeypatch.setattr("shoal.simulations.operations.host.EPOCH", EPOCH + ahead_s)
    await machine.start()
    await trio.sleep(15)


@pytest.mark.slow
@pytest.mark.parametrize("ahead_s", [MONTH_S, -MONTH_S])
@simulated(nodes=2, profile="lan", reap_after=300)
async def test_departed_member_and_history_survive_reboots(cluster, monkeypatch, ahead_s):
    n1, n2 = cluster.machines
    await n2.leave()
    await trio.sleep(10)
    before = await n1.journal()
    for offset_s in (ahead_s, ahead_s, 2 * ahead_s, 0):
        await reboot(n1, monkeypatch, offset_s)
        assert n1.statuses().get("n2") == "left"
    after = await n1.journal()
    assert before
    assert [entry for entry in before if entry not in after] == []
    await trio.sleep(240)
    assert "n2" not in n1.statuses()
