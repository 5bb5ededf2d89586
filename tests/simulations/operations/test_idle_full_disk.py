"""A node that has nothing to write still notices that its disk is full."""

import shutil
from types import SimpleNamespace

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def kinds_found(machine):
    return [finding["kind"] for finding in (await machine.status())["findings"]]


@simulated(nodes=2)
async def test_status_names_the_full_disk_of_an_idle_node(cluster, monkeypatch):
    n1, n2 = cluster.machines
    await trio.sleep(400)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    await trio.sleep(15)
    assert await kinds_found(n1) == [], "root can still write to the reserved blocks"

    n2.disk.fill()
    await trio.sleep(15)
    assert await kinds_found(n1) == ["disk-failing"]

    n2.disk.repair()
    await trio.sleep(15)
    assert await kinds_found(n1) == []
