"""Nobody dials a dial-only member's address, is told to, or takes it for another member's."""

import pytest
import trio

from shoal.agent.offering import offer_metrics
from shoal.api.consul.catalog.query import QueryRoutes
from shoal.node.config.config import Config
from shoal.node.config.inherited import share_settings
from shoal.node.runtime.host import running_on
from shoal.node.startup import _choose_bind
from shoal.protocol.address import Address
from shoal.protocol.catalog.dns import METRICS_ID
from shoal.protocol.wire.statement import EXPORTS_CATALOG
from shoal.simulations.operations.cluster import simulate

pytestmark = pytest.mark.slow


async def start_site(cluster, *, shares_address=False, **settings):
    """Start two servers, and a device that is older than both. It may have the first server's address."""
    device, first, second = cluster.create(dial_only=True, **settings), cluster.create(), cluster.create()
    if shares_address:
        device.addresses[:] = [first.address]
    await device.start()
    await device.stop()
    await first.start()
    await second.start([first])
    await device.start([second])
    await cluster.converge()
    await trio.sleep(3)
    return device, first, second


def warnings(caplog):
    return [one.getMessage() for one in caplog.records if one.levelname == "WARNING"]


def test_a_device_follows_its_local_address_once_and_expects_no_connection(caplog):
    async def main(cluster):
        device, first, _ = await start_site(cluster)
        incarnation = device.node.local.incarnation
        await trio.sleep(45)
        assert (device.node.local.incarnation, warnings(caplog)) == (incarnation, [])
        assert not device.node._state.store.load_home().is_proven

        device.renumber("192.168.7.7")
        await trio.sleep(45)
        assert (await first.dig("n1.node.consul")).records == ["192.168.7.7"]
        assert sum("advertising 192.168.7.7" in one for one in warnings(caplog)) == 1
        assert not cluster.strays

    simulate(main)


def test_a_private_contact_survives_a_restart_and_is_never_dialed():
    async def main(cluster):
        device, first, second = await start_site(cluster)
        id = device.node.local.id
        await device.lose()
        await second.lose()
        await first.stop()
        first.skip_time(86_400)
        await first.start()
        [contact] = (one for one in first.node._state.contacts if one.id == id)
        assert (contact.address.is_dialable, str(contact.address)) == (False, f"{device.address}:7946")
        await trio.sleep(30)

        await device.start()
        await cluster.converge()
        await first.lose()
        await device.stop()
        device.renumber("192.168.7.7")
        await device.start()
        await trio.sleep(20)
        assert not cluster.strays

    simulate(main)


def test_the_addresses_of_devices_do_not_choose_a_servers_ip_version_or_route():
    async def main(cluster):
        _, first, second = await start_site(cluster)
        assert first.node.address_watch._member_hosts() == [second.address]
        await first.restart()
        state = first.node._state
        state.contacts[:] = [one for one in state.contacts if not one.address.is_dialable]
        state.store.load_home = lambda: Address("fd00::1", 0)
        with running_on(first.host):
            assert _choose_bind(Config(data_dir=first.data_dir), state).host == "::"

    simulate(main)


def test_status_tests_no_connection_to_a_device():
    async def main(cluster):
        device, first, _ = await start_site(cluster)
        for machine in (first, device):
            kinds = {one["kind"] for one in (await machine.status())["findings"]}
            assert not kinds & {"tcp-blocked", "path-blocked"}
        assert not cluster.strays

    simulate(main)


def test_a_data_directory_switches_to_and_from_dial_only():
    async def main(cluster):
        first, _, host = [await cluster.add() for _ in range(3)]
        await cluster.converge()
        for is_dial_only in (True, False):
            before = host.node.config
            host.settings["dial_only"] = is_dial_only
            await host.restart()
            assert before.settings_for_restart(before.replace(dial_only=is_dial_only)) == ["dial_only"]
            await trio.sleep(20)
            await first.restart()
            await cluster.converge()
            id = host.node.local.id
            [contact] = (one for one in first.node._state.contacts if one.id == id)
            assert contact.address.is_dialable is not is_dial_only
            assert first.node.membership.get(id).address.is_dialable is not is_dial_only
        assert not [one for one in await first.journal() if one["event"] == "member-failed"]

    simulate(main)


@pytest.mark.parametrize("is_old_a_device", [False, True])
def test_a_host_yields_to_a_device_that_replaced_it(is_old_a_device):
    async def main(cluster):
        old = cluster.create(name="db", dial_only=is_old_a_device)
        server = await cluster.add()
        await old.start([server])
        await cluster.converge()
        await old.lose()
        await trio.sleep(60)
        new = cluster.create(name="db", dial_only=True)
        new.renumber("192.168.9.9")
        await new.start([server])
        await trio.sleep(10)
        for _ in range(2):
            old.skip_time(86_400)
            await old.start()
            await trio.sleep(5)
            assert old.node.presence.successor.id == new.node.local.id
            await old.stop()
        assert not cluster.strays

    simulate(main)


def test_a_device_issues_a_join_token_only_for_an_explicit_address():
    async def main(cluster):
        device, *_ = await start_site(cluster)
        response = await device.http("/v1/cluster/join-tokens", "POST", {})
        assert response.status == 400
        assert "dial-only" in str(response.json())
        response = await device.http("/v1/cluster/join-tokens", "POST", {"address": "192.0.2.1:7946"})
        assert response.json()["address"] == "192.0.2.1:7946"
        assert "dial_only" not in share_settings(device.node.config)

    simulate(main)


def test_a_device_invites_a_server_and_skips_itself_among_its_seeds():
    async def main(cluster):
        server = await cluster.add()
        device = cluster.create(dial_only=True)
        await device.start([device, server])
        await cluster.converge()
        other = await cluster.add(join=[])
        assert (await device.http("/v1/peers", "POST", {"address": f"{other.address}:7946"})).status < 300
        await cluster.converge()

    simulate(main)


@pytest.mark.parametrize("shares_address", [False, True])
def test_a_device_is_no_leader_peer_or_server(shares_address):
    async def main(cluster):
        device, first, second = await start_site(cluster, shares_address=shares_address)
        servers = [f"{one.address}:7946" for one in (first, second)]
        for machine in (device, second):
            for ask in (machine.http, machine.consul):
                assert (await ask("/v1/status/leader")).json() == servers[0]
                assert (await ask("/v1/status/peers")).json() == servers
            for route in ("catalog", "health"):
                assert len((await machine.consul(f"/v1/{route}/service/consul")).json()) == 2
            assert "consul" not in (await machine.consul("/v1/catalog/node/n1")).json()["Services"]
            assert (await machine.dig("consul.service.consul")).records == [first.address, second.address]
        assert (await device.consul("/v1/agent/self")).json()["Stats"]["consul"]["leader"] == "false"
        assert (await device.http("/v1/agent/self")).json()["stats"]["nomad"]["leader"] == "false"
        assert (await device.http("/v1/agent/monitor?server_id=leader")).status == 400

        await device.restart()  # without seeds
        assert (await device.http("/v1/agent/servers")).json() == []

    simulate(main)


def test_a_site_of_devices_names_a_server_elsewhere_as_its_leader():
    """Probes and clients wait for a leader."""

    async def main(cluster):
        device, first, _ = await start_site(cluster, datacenter="shop", region="south")
        leader = f"{first.address}:7946"
        assert (await device.consul("/v1/status/leader")).json() == leader
        assert (await device.consul("/v1/status/peers")).json() == [leader]
        assert (await device.http("/v1/status/leader")).json() == leader

    simulate(main)


def test_an_address_that_a_server_shares_with_a_device_identifies_the_server():
    async def main(cluster):
        device, first, second = await start_site(cluster, shares_address=True)
        name = ".".join(reversed(first.address.split("."))) + ".in-addr.arpa"
        assert (await second.dig(name, "PTR")).records == ["n2.node.dc1.consul."]
        assert (await device.dig(name, "PTR")).records == ["n1.node.dc1.consul."]
        client = type("Request", (), {"scope": {"client": (first.address, 1)}})
        routes = type("Routes", (), {"_facade": second.node.facade})
        assert QueryRoutes._client_node(routes, client) == first.node.facade.members.local_id

    simulate(main)


@pytest.mark.parametrize("shares_address", [False, True])
def test_prometheus_is_not_given_a_private_address(shares_address):
    async def targets(machine, query):
        return [one["targets"][0] for one in (await machine.http(f"/v1/cluster/targets?{query}")).json()]

    async def main(cluster):
        device, first, second = await start_site(cluster, shares_address=shares_address)
        for port, address in enumerate(("", device.address, "127.0.0.1", "192.0.2.7"), 1):
            body = {"ID": f"cam{port}", "Name": "cam", "Address": address, "Port": port}
            assert (await device.consul("/v1/agent/service/register", "PUT", body)).status == 200
        await first.consul("/v1/agent/service/register", "PUT", {"Name": "db", "Address": "127.0.0.1", "Port": 9})
        for machine in cluster.running:
            with running_on(machine.host):
                config = machine.node.config.replace(offer_metrics=True)
                await offer_metrics(machine.node.facade, config, Address("0.0.0.0", 4646), None)
                engine = machine.node.engine
                capabilities = engine.local.profile.capabilities | EXPORTS_CATALOG
                machine.node.driver.perform(engine.set_capabilities(machine.node.driver.now, capabilities))
        await trio.sleep(5)

        assert await targets(first, "service=cam") == ["192.0.2.7:4"]
        assert len(await targets(device, "service=cam")) == 4
        assert await targets(device, "service=db") == []
        assert device.node.facade.services.service(METRICS_ID) is None
        response = await second.http("/v1/cluster/targets")
        assert (len(response.json()), response.headers["x-shoal-omitted-members"]) == (2, "0")
        pages = [(await one.http("/metrics")).body for one in (device, first, second)]
        assert [b"shoal_exported_datacenters 1" in page for page in pages] == [False, True, True]

    simulate(main)
