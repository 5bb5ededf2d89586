"""A host shuts down: its server exits, and then its node announces a restart."""

import signal
import socket

import pytest
import trio

from shoal import Config, open_node
from shoal.client import Client
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.simulations.processes.cluster import Cluster
from tests.node.services.checks.sample import definition
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def open_address():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def test_stopping_agent_withdraws_only_the_service_that_has_exited(tmp_path, open_address, closed_address):
    cluster = Cluster(tmp_path, ("--profile", "lan", "--stop-grace", "10m", "--consul-http", "127.0.0.1:0"))
    try:
        cluster.start(2)
        reader, owner = (Client(agent.listening["consul_http"], agent.token) for agent in cluster.agents)

        def passing():
            return {one["Service"]["ID"] for one in reader.get("/v1/health/service/web", {"passing": "1"})}

        for id, address in (("running", open_address), ("exited", closed_address)):
            service = {"Name": "web", "ID": id, "Check": {"TCP": address, "Interval": "100000h", "Status": "passing"}}
            assert owner.exchange("PUT", "/v1/agent/service/register", {}, service).status == 200
        wait_until("both pass", lambda: passing() == {"running", "exited"})
        cluster.agent("n2").send_signal(signal.SIGTERM)
        assert cluster.agent("n2").wait_end() == 0
        wait_until("one is withdrawn", lambda: passing() == {"running"}, 5)
    finally:
        cluster.take_down()


async def wait_instances(node, count, within_s):
    with trio.fail_after(within_s):
        while len(await node.instances("web", passing=True)) != count:
            await trio.sleep(0.05)


@pytest.mark.parametrize("count", [1, 40])
async def test_results_of_an_embedded_node_reach_its_peer(tmp_path, closed_address, count):
    """Forty results do not fit in the datagram that announces the restart."""
    first = Config.lan(name="reader", bind="127.0.0.1:0", data_dir=tmp_path / "reader")
    async with open_node(first) as reader:
        key_file, join = first.data_dir / "cluster.key", [str(reader.address)]
        second = first.replace(name="owner", data_dir=tmp_path / "owner", key_file=key_file, join=join)
        async with open_node(second) as owner:
            for id in map(str, range(count)):
                check = definition(id, tcp=closed_address, interval_s=1e9, status=CheckStatus.PASSING)
                await owner.services.register_service(Service(id=id, name="web"), [check])
            await wait_instances(reader, count, 30)
            await owner.announce_restart(600)
        await wait_instances(reader, 0, 5)
        assert reader.member("owner").is_live


async def test_hung_check_keeps_its_status_and_does_not_block_the_stop(tmp_path, open_address):
    async with open_node(Config.lan(name="owner", bind="127.0.0.1:0", data_dir=tmp_path / "owner")) as node:
        url = f"http://{open_address}/"
        check = definition("hung", http=url, interval_s=1e9, timeout_s=3_600.0, status=CheckStatus.PASSING)
        await node.services.register_check(check)
        with trio.fail_after(30):
            await node.announce_restart()
        assert node.services.check("hung").status is CheckStatus.PASSING
