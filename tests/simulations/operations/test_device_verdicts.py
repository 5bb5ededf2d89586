"""A dial-only member is failed when it dies, and never because its gateways or its router have trouble."""

import shutil
from functools import partial

import pytest
import trio

from tests.simulations.operations.devices import run
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

WATCH_INTERVALS = 20
"""Longer than any suspicion that a fault could start."""
TOLERATED_S = 4.0
"""Less than for other members, because a device that has given up its links dials again only once per interval."""
KILLED_S = 4.0
POWERED_OFF_S = 6.4

seeds = pytest.mark.parametrize("seed", [1, *long_cases(2, 3, 4)])
profiles = pytest.mark.parametrize("profile", ["lan", *long_cases("wan")])


async def freeze(machine, seconds):
    await machine.pause()
    await trio.sleep(seconds)
    machine.resume()


FAULTS = {
    "crash": lambda machine: machine.crash(),
    "power cut": lambda machine: machine.lose(),
    "freeze": lambda machine: machine.pause(),
    "short freeze": partial(freeze, seconds=3),
    "restart": lambda machine: machine.restart(),
    "reboot": lambda machine: machine.reboot(2),
}


async def hit(machines, fault):
    async with trio.open_nursery() as nursery:
        for machine in machines:
            nursery.start_soon(FAULTS[fault], machine)


@seeds
@profiles
@pytest.mark.parametrize("count", [2, *long_cases(1)])
@pytest.mark.parametrize("fault", ["crash", "power cut", "freeze"])
def test_only_the_lost_gateways_are_failed(fault, count, profile, seed):
    async def script(site):
        lost = site.gateways_of(site.devices[0])[:count]
        await hit(lost, fault)
        await site.pass_intervals(2 * WATCH_INTERVALS)
        assert site.failed == {machine.name for machine in lost}
        for machine in lost:
            await machine.lose()
        await site.expect_recovery()

    run(script, seed, profile=profile)


@seeds
@profiles
@pytest.mark.parametrize(("servers", "count"), [(3, 2), (2, 2), *long_cases((3, 1), (2, 1), (1, 1))])
@pytest.mark.parametrize("fault", ["restart", "short freeze"])
def test_nobody_is_failed_when_the_gateways_return_in_time(fault, servers, count, profile, seed):
    async def script(site):
        await hit(site.gateways_of(site.devices[0])[:count], fault)
        await site.pass_intervals(WATCH_INTERVALS)
        assert not site.verdicts
        await site.expect_recovery()

    run(script, seed, servers=servers, profile=profile)


@seeds
@profiles
@pytest.mark.parametrize("is_silent", [False, True])
@pytest.mark.parametrize("fault", ["lose_mappings", "change_public_address"])
def test_nobody_is_failed_for_a_fault_of_the_routers(fault, is_silent, profile, seed):
    async def script(site):
        for devices in (site.devices[:1], site.devices):
            for device in devices:
                getattr(device, fault)(is_silent=is_silent)
            await site.pass_intervals(WATCH_INTERVALS)
        assert not site.verdicts
        await site.expect_recovery()

    run(script, seed, profile=profile)


@seeds
@profiles
@pytest.mark.parametrize("who", ["device", "everyone"])
@pytest.mark.parametrize("fault", ["restart", "reboot"])
def test_nobody_is_failed_for_a_quick_restart(fault, who, profile, seed):
    async def script(site):
        await hit(site.devices[:1] if who == "device" else site.cluster.machines, fault)
        await site.pass_intervals(WATCH_INTERVALS)
        assert not site.verdicts
        await site.expect_recovery()

    run(script, seed, profile=profile)


async def time_detection(fault, site):
    victim = site.devices[0]
    began = trio.current_time()
    await hit([victim], fault)
    await site.pass_intervals(WATCH_INTERVALS)
    assert site.verdicts.keys() == {(one.name, victim.name) for one in site.cluster.machines if one is not victim}
    return max(site.verdicts.values()) - began


@seeds
@pytest.mark.parametrize(("fault", "bound_s"), [("crash", KILLED_S), ("power cut", POWERED_OFF_S)])
def test_every_member_knows_of_a_dead_device_in_the_usual_time(fault, bound_s, seed):
    assert run(partial(time_detection, fault), seed) <= bound_s


async def unplug_device(seconds, site):
    site.cluster.links.unplug(site.devices[0].name)
    await trio.sleep(seconds)
    site.cluster.links.heal()
    await site.pass_intervals(WATCH_INTERVALS)
    await site.expect_recovery()
    return site.verdicts


@seeds
def test_short_outage_of_the_network_of_a_device_fails_nobody(seed):
    assert not run(partial(unplug_device, TOLERATED_S), seed)


@seeds
def test_device_returns_from_a_long_outage_without_accusing_anyone(seed):
    verdicts = run(partial(unplug_device, 60), seed)
    assert {pair for pair in verdicts if "n4" not in pair} == set()


@seeds
@profiles
def test_nobody_is_failed_behind_a_router_that_drops_all_udp(profile, seed):
    async def script(site):
        site.cluster.links.block(site.devices[0].name, "udp")
        await site.pass_intervals(2 * WATCH_INTERVALS)
        await site.expect_recovery()
        assert not site.verdicts

    run(script, seed, profile=profile)


@seeds
def test_device_and_server_at_one_address_are_told_apart(seed):
    """The device cannot reach that server directly, because its own packets to the address never leave it."""

    async def script(site):
        server = site.servers[-1]
        device = await site.add(server.address, dial_only=True)
        await site.pass_intervals(2 * WATCH_INTERVALS)
        await site.cluster.converge(0)
        assert not site.verdicts
        await device.crash()
        await site.pass_intervals(WATCH_INTERVALS)
        assert site.failed == {device.name}
        await device.start()
        await site.cluster.converge()
        await server.crash()
        await site.pass_intervals(2 * WATCH_INTERVALS)
        assert site.failed == {device.name, server.name}
        await site.cluster.converge(0)

    run(script, seed)


@seeds
def test_copied_data_directory_at_the_same_private_address_does_not_end_the_original(seed):
    async def script(site):
        original = site.devices[0]
        copy = site.cluster.create(dial_only=True, name=original.name)
        shutil.copytree(original.data_dir, copy.data_dir)
        await copy.start()
        await site.pass_intervals(3 * WATCH_INTERVALS)
        assert original.is_running, original.exit_error
        assert not copy.is_running
        await site.expect_recovery()
        assert not site.verdicts

    run(script, seed)
