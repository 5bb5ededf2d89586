"""Members find each other without seeds after their hosts have exchanged addresses."""

import pytest
import trio

from shoal.node.clock import unix_ms
from shoal.node.storage.file import write_new_file
from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.simulations.operations import simulate, simulated

pytestmark = pytest.mark.slow

MOVES = {
    "swap": (2, 1),
    "rotation of three": (2, 3, 1),
    "rotation of five": (3, 4, 5, 1, 2),
    "two swaps": (2, 1, 4, 3),
    "one takes over": (11, 1),
    "one of three takes over": (11, 12, 1),
    "shift": (2, 3, 14),
}
"""The new host number of each machine."""


def move(cluster, numbers):
    for machine, number in zip(cluster.machines, numbers, strict=True):
        machine.renumber(f"10.0.0.{number}")


async def power_off(cluster):
    await trio.sleep(5)
    for machine in cluster.running:
        await machine.lose()


@pytest.mark.parametrize("numbers", MOVES.values(), ids=MOVES)
def test_cold_start(numbers):
    async def script(cluster):
        await power_off(cluster)
        move(cluster, numbers)
        for machine in cluster.machines:
            await machine.start()
        await cluster.converge(30)

    simulate(script, len(numbers))


@simulated(nodes=2)
async def test_swap_with_a_restart_before_the_peer_is_back(cluster):
    n1, n2 = cluster.machines
    await power_off(cluster)
    move(cluster, (11, 1))
    await n1.start()
    await trio.sleep(30)
    await n1.restart()
    await trio.sleep(300)
    await n2.start()
    await cluster.converge(30)


@simulated(nodes=2)
async def test_swap_while_running(cluster):
    await trio.sleep(5)
    move(cluster, (2, 1))
    await trio.sleep(60)
    await cluster.converge(30)


@simulated(nodes=2)
async def test_dials_of_the_former_address_fade(cluster):
    n1, _ = cluster.machines
    await power_off(cluster)
    move(cluster, (11, 12))
    await n1.start()
    await trio.sleep(3 * 3_600)
    dials = []
    n1.node.driver.subscribe(dials.append, Dial)
    await trio.sleep(600)
    assert 0 < sum(dial.address.host == "10.0.0.1" for dial in dials) <= 10


@pytest.mark.parametrize("is_leave_known", [True, False])
@simulated(nodes=3)
async def test_member_that_left_stays_out(cluster, is_leave_known):
    n1, n2, n3 = cluster.machines
    await trio.sleep(5)
    if not is_leave_known:
        await n1.lose()
    await n3.leave()
    await power_off(cluster)
    move(cluster, (11, 12, 1))
    await n1.start()
    await n3.start()
    await trio.sleep(60)
    await n3.lose()
    n3.renumber("10.0.0.2")
    await n3.start()
    await trio.sleep(60)
    assert n1.statuses().get("n3") != "alive"
    assert n3.statuses() == {"n3": "alive"}
    assert not n2.is_running


@pytest.mark.parametrize("has_same_key", [True, False])
@simulated(nodes=2)
async def test_stranger_at_a_former_address_is_harmless(cluster, has_same_key, tmp_path):
    n1, _ = cluster.machines
    await power_off(cluster)
    move(cluster, (11, 12))
    stranger = cluster.create()
    stranger.renumber("10.0.0.1")
    if not has_same_key:
        stranger.settings["key_file"] = tmp_path / "other.key"
        write_new_file(tmp_path / "other.key", encode_key_file(Keyring.generate(unix_ms(), bytes)), 0o600)
    await stranger.start()
    await n1.start()
    await trio.sleep(60)
    assert stranger.statuses() == {"n3": "alive"}
    assert "n3" not in n1.statuses()
    assert "not-joined" not in [finding["kind"] for finding in (await n1.status())["findings"]]
