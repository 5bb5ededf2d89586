"""Status names a host that loses packets, and nobody else. A starved host's log names the CPU."""

import re

import pytest
import trio

from shoal.simulations.operations import simulate, simulated
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow


def loss_notes(status):
    return [note for note in status["notes"] if note.startswith("Packet loss")]


async def watch(machines, duration_s):
    """Return the statuses of these machines, every 10 s."""
    statuses = []
    end = trio.current_time() + duration_s
    while trio.current_time() < end:
        await trio.sleep(10)
        statuses += [await machine.status() for machine in machines]
    return statuses


async def expect_no_note(machines, duration_s):
    assert [note for status in await watch(machines, duration_s) for note in loss_notes(status)] == []


async def starve(machine, duration_s, pause_s):
    """Let a process run only for a moment at a time, as a small CPU quota does."""
    end = trio.current_time() + duration_s
    while trio.current_time() < end:
        await machine.pause()
        await trio.sleep(pause_s)
        machine.resume()
        await trio.sleep(0.02)


@pytest.mark.parametrize("size", [3, 8])
def test_lossy_host_is_named_within_a_minute_without_paging(size):
    async def script(cluster):
        n1, _, n3, *_ = cluster.machines
        await trio.sleep(60)
        cluster.links.inbound_loss["n3"] = 0.4
        await trio.sleep(55)
        for status in [await n1.status(), await n3.status(), *await watch([n1, n3], 30)]:
            [note] = loss_notes(status)
            assert 20 <= int(re.match(r"Packet loss at n3: (\d+)%", note)[1]) <= 60
            assert (status["verdict"], status["not_asked"]) == ("healthy", 0), status["findings"]
        cluster.links.heal()
        await trio.sleep(15)
        await expect_no_note([n1, n3], 10)

    simulate(script, size)


@pytest.mark.parametrize("size", [3, 8])
def test_slight_loss_and_restarts_are_not_reported(size):
    async def script(cluster):
        n1, *others = cluster.machines
        cluster.links.loss = 0.02
        await expect_no_note([n1], 120)
        for machine in others:
            await machine.restart()
            await expect_no_note([n1, machine], 10)
        await others[0].reboot(down_s=20)
        await expect_no_note([n1, others[0]], 40)

    simulate(script, size)


@pytest.mark.parametrize(("size", "share"), [(3, 0.2), *long_cases((8, 0.2)), (5, 0.4)])
def test_no_host_is_blamed_when_all_lose_packets(size, share):
    async def script(cluster):
        cluster.links.loss = share
        notes = [note for status in await watch(cluster.machines[:2], 120) for note in loss_notes(status)]
        assert notes
        assert all(note.startswith("Packet loss: ") for note in notes), notes

    simulate(script, size)


@simulated(nodes=4)
async def test_dead_paused_and_starved_hosts_are_not_taken_for_lossy(cluster):
    n1, n2, n3, n4 = cluster.machines
    async with trio.open_nursery() as nursery:
        nursery.start_soon(starve, n2, 70, 0.9)
        await expect_no_note([n1], 70)
    await n3.pause()
    await expect_no_note([n1], 20)
    n3.resume()
    await n4.lose()
    await expect_no_note([n1, n2, n3], 60)


@pytest.mark.parametrize("delay_s", [0.1, 0.3])
@simulated(nodes=3)
async def test_far_datacenter_is_not_taken_for_lossy(cluster, delay_s):
    """The longer round trip exceeds the probe timeout."""
    far = await cluster.add(datacenter="far")
    await cluster.converge()
    cluster.links.slow(far.name, delay_s=delay_s)
    await expect_no_note([cluster["n1"], far], 90)


@pytest.mark.parametrize("transport", ["udp", None])
@simulated(nodes=3)
async def test_blocked_path_is_a_finding_and_no_note(cluster, transport):
    await trio.sleep(60)
    cluster.links.cut("n2", "n3", transport)
    statuses = await watch([cluster["n1"]], 90)
    assert [note for status in statuses for note in loss_notes(status)] == []
    assert all(status["verdict"] == "degraded" for status in statuses[2:])


@pytest.mark.parametrize("pause_s", [1.5, 3.0])
@simulated(nodes=4)
async def test_starved_host_logs_the_cpu_and_not_the_firewall(cluster, caplog, pause_s):
    await trio.sleep(30)
    await starve(cluster["n2"], 120, pause_s)
    await trio.sleep(90)
    assert "short of CPU time" in caplog.text
    assert "--advertise" not in caplog.text
    # The log limits only identical messages, so a figure in one would repeat it at every check.
    lines = [line.partition(" (repeated")[0] for line in caplog.messages if "short of CPU time" in line]
    assert len(set(lines)) <= 2, lines
