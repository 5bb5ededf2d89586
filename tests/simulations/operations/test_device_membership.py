"""A dial-only member sends and gets everything that any member does, and leaves and returns like one."""

from functools import partial
from itertools import permutations

import pytest
import trio

from shoal.protocol.ulid import format_ulid
from shoal.protocol.wire.statement import CAN_FORWARD, CAPABILITIES
from shoal.simulations.operations.sockets import TcpSocket, UdpSocket
from tests.simulations.operations.devices import expect_message, run
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

REAP_AFTER_S = 60

seeds = pytest.mark.parametrize("seed", [1, *long_cases(2, 3)])
networks = pytest.mark.parametrize(("profile", "has_udp"), [("lan", True), *long_cases(("lan", False), ("wan", True))])


def keys(machine):
    return machine.node.driver.keyring.key_ids


async def rotate(machine):
    reply = await machine.http("/v1/cluster/keys/rotate", "POST")
    assert reply.status == 200
    return reply.json()


def each_kind(site):
    """Return a gateway of the first device, a server that is none, and both devices."""
    gateways = site.gateways_of(site.devices[0])
    return [gateways[0], next(server for server in site.servers if server not in gateways), *site.devices]


def run_on_network(script, seed, profile, has_udp):
    async def prepared(site):
        if not has_udp:
            site.cluster.links.block(site.devices[0].name, "udp")
            await site.pass_intervals(30)
        await script(site)
        assert not site.verdicts

    run(prepared, seed, profile=profile)


@seeds
@networks
def test_direct_messages_arrive_in_every_direction(profile, has_udp, seed):
    async def script(site):
        for sender, receiver in permutations(each_kind(site), 2):
            for size in (10, 65_536):
                await expect_message(sender, receiver, sender.name.encode().ljust(size))

    run_on_network(script, seed, profile, has_udp)


@seeds
@networks
def test_events_reach_everyone(profile, has_udp, seed):
    async def script(site):
        readers = [machine.node.subscribe() for machine in site.cluster.machines]
        for sender in each_kind(site):
            for payload in (b"small", bytes(8_192)):
                await sender.node.fire(sender.name, payload)
                with trio.fail_after(5 if has_udp else 60):
                    events = [await anext(reader) for reader in readers]
                assert {(event.name, event.payload) for event in events} == {(sender.name, payload)}

    run_on_network(script, seed, profile, has_udp)


@seeds
@networks
def test_everyone_responds_to_a_query(profile, has_udp, seed):
    async def respond(node):
        with node.respond() as queries:
            async for query in queries:
                query.respond(node.local.name.encode().ljust(int(query.name)))

    async def script(site):
        for machine in site.cluster.machines:
            machine.spawn(respond)
        await trio.sleep(0.1)
        for sender in each_kind(site):
            for size in (10, 20_000):
                payloads = [one.payload async for one in sender.node.query(str(size)) if hasattr(one, "payload")]
                assert sorted(payloads) == [one.name.encode().ljust(size) for one in site.cluster.machines]

    run_on_network(script, seed, profile, has_udp)


@seeds
@networks
def test_catalog_changes_reach_everyone(profile, has_udp, seed):
    async def script(site):
        async def all_list(count):
            return {len(await machine.node.instances("job")) for machine in site.cluster.machines} == {count}

        wait_s = (0.5 if profile == "lan" else 1.5) if has_udp else 60
        for owner in each_kind(site):
            await owner.node.register("job", 80)
            await site.cluster.until(partial(all_list, 1), wait_s)
            await owner.node.deregister("job")
            await site.cluster.until(partial(all_list, 0), wait_s)

    run_on_network(script, seed, profile, has_udp)


@seeds
@networks
def test_key_rotations_reach_everyone(profile, has_udp, seed):
    async def script(site):
        # No member can start a rotation without UDP, so the second device does that.
        for issuer in (site.servers[0], site.devices[1]):
            before = keys(issuer)[0]
            assert (await rotate(issuer))["away"] == []
            await site.expect_recovery()
            assert {keys(machine)[0] for machine in site.cluster.machines} == {keys(issuer)[0]} != {before}
        site.devices[0].lose_mappings()
        await site.expect_recovery()

    run_on_network(script, seed, profile, has_udp)


@seeds
@pytest.mark.parametrize("is_off", [True, *long_cases(False)])
def test_device_returns_after_it_was_reaped(is_off, seed):
    async def script(site):
        device = site.devices[0]
        site.cluster.links.unplug(device.name)
        if is_off:
            await device.lose()
        await trio.sleep(2 * REAP_AFTER_S)
        assert device.name not in site.servers[0].statuses()
        site.cluster.links.heal()
        if is_off:
            await device.start()
        await site.expect_recovery()

    run(script, seed, reap_after=REAP_AFTER_S)


@seeds
@pytest.mark.parametrize("is_reaped_later", [False, *long_cases(True)])
def test_device_that_missed_a_rotation_gets_the_key(is_reaped_later, seed):
    async def script(site):
        device = site.devices[0]
        await trio.sleep(70)
        await device.lose()
        await trio.sleep(15)
        assert (await rotate(site.servers[0]))["away"] == [device.name]
        await trio.sleep(2 * REAP_AFTER_S if is_reaped_later else 10)
        await device.start()
        await site.expect_recovery()
        assert keys(device)[0] == keys(site.servers[0])[0]

    run(script, seed, reap_after=REAP_AFTER_S)


@pytest.mark.long
@seeds
def test_device_that_was_reaped_before_a_rotation_returns_with_the_new_key_file(seed):
    async def script(site):
        server, device = site.servers[0], site.devices[0]
        await trio.sleep(70)
        await device.lose()
        await trio.sleep(2 * REAP_AFTER_S)
        assert (await rotate(server))["reaped"] == [device.name]
        await device.start()
        await trio.sleep(20)
        assert device.name not in server.statuses()
        device.settings["key_file"] = server.data_dir / "cluster.key"
        await device.restart()
        await site.expect_recovery()

    run(script, seed, reap_after=REAP_AFTER_S)


@seeds
def test_revoked_device_loses_its_links_until_it_is_reinstated(seed):
    async def script(site):
        server, device = site.servers[0], site.devices[0]
        id = device.node.local.id
        revocation = {"id": format_ulid(id), "revoked": True}
        assert (await server.http("/v1/cluster/revocations", "POST", revocation)).status == 200
        await trio.sleep(15)
        assert not any(one.node.streams.gateway.serves(id) for one in site.servers)
        assert not any(one.node.membership.is_live(id) for one in site.cluster.running if one is not device)

        await server.http("/v1/cluster/revocations", "POST", revocation | {"revoked": False})
        await trio.sleep(5)
        if device.is_running:
            await device.stop()
        await device.start(site.servers)
        await site.expect_recovery()

    run(script, seed)


@seeds
def test_device_leaves_and_rejoins(seed):
    async def script(site):
        device = site.devices[0]
        await device.leave()
        await trio.sleep(10)
        assert {one.statuses()[device.name] for one in site.cluster.running} == {"left"}
        await device.start(site.servers)
        await site.expect_recovery()
        assert not site.verdicts

    run(script, seed)


@seeds
@pytest.mark.parametrize("is_off", [True, False])
def test_device_returns_after_a_forced_leave(is_off, seed):
    async def script(site):
        device, issuer = site.devices
        site.cluster.links.unplug(device.name)
        if is_off:
            await device.lose()
        await trio.sleep(15)
        assert (await issuer.force_leave(device.name)).status == 200
        await trio.sleep(5)
        assert {one.statuses()[device.name] for one in site.servers} == {"left"}
        site.cluster.links.heal()
        if is_off:
            await device.start()
        await site.expect_recovery()

    run(script, seed)


def test_cluster_without_devices_sends_nothing_for_gateways(monkeypatch):
    """The same run sends the same packets at the same times if no member can be a gateway."""

    def trace(*, can_forward):
        packets = []

        def recording(method):
            def call(socket, *arguments):
                packets.append((trio.current_time(), socket._interface.name, socket.transport))
                return method(socket, *arguments)

            return call

        async def script(site):
            await site.servers[0].restart()
            await site.servers[1].crash()
            await site.pass_intervals(20)

        with monkeypatch.context() as patch:
            patch.setattr(UdpSocket, "sendto", recording(UdpSocket.sendto))
            patch.setattr(TcpSocket, "_enqueue", recording(TcpSocket._enqueue))
            if not can_forward:
                patch.setattr("shoal.node.startup.CAPABILITIES", CAPABILITIES & ~CAN_FORWARD)
            run(script, servers=4, devices=0)
        return packets

    assert trace(can_forward=True) == trace(can_forward=False) != []
