"""Partitions in `shoal.testing`, and the nodes that a program starts itself."""

import asyncio
import multiprocessing
import pickle
import signal
import time
from contextlib import suppress

import pytest
import trio

import shoal
from shoal import aio, blocking, testing
from shoal.node.config.load import load
from shoal.testing import switch

pytestmark = pytest.mark.end_to_end


def live(node):
    return sorted(member.name for member in node.members() if member.is_live)


def test_programs_node_takes_part_in_a_partition():
    async def main():
        async with testing.aio_cluster(3) as nodes, aio.Cluster(nodes.config(name="mine")) as mine:
            await nodes.wait_until(lambda: all(len(live(node)) == 4 for node in (mine, *nodes)))
            await nodes.partition(mine, "n1")
            assert live(mine) == live(nodes["n1"]) == ["mine", "n1"]
            assert live(nodes["n2"]) == ["n2", "n3"]
            await mine.register("web", 80)
            await nodes.heal()
            assert len(live(mine)) == 4
            await nodes.wait_until(lambda: nodes["n2"].instances("web"))

    asyncio.run(main())


async def test_lone_node_is_isolated_as_by_a_real_partition():
    async with testing.trio_cluster(3, lha_suspicion=False) as nodes:
        await nodes.partition(nodes[0])
        assert nodes[0].is_isolated, "a refused connection would show that the network works"
        await nodes.heal()
        assert "n2" in live(nodes[0])


@pytest.mark.parametrize("is_temporary", [False, True])
def test_programs_node_can_crash(is_temporary):
    with testing.cluster(2) as nodes, blocking.Cluster(nodes.config(), is_temporary=is_temporary) as mine:
        name = mine.local.name
        nodes.wait_until(lambda: all(name in live(node) for node in nodes))
        nodes.crash(mine)
        assert [member.name for node in nodes for member in node.members("failed")] == [name, name]
        with pytest.raises(shoal.NodeEnded):
            mine.set_tags({"a": "b"})


def test_temporary_node_is_found_by_its_configuration():
    with testing.cluster(1, lha_suspicion=False) as nodes:
        config = nodes.config(name="worker")
        with blocking.Cluster(config, is_temporary=True) as mine:
            name = mine.local.name
            nodes.partition(config)
            assert live(mine) == [name]
            nodes.heal()
            nodes.crash(config)
            assert [member.name for member in nodes[0].members("failed")] == [name]


def test_configuration_of_several_temporary_nodes_is_ambiguous():
    with testing.cluster(2) as nodes:
        config = nodes.config(name="worker")
        with (
            blocking.Cluster(config, is_temporary=True) as first,
            blocking.Cluster(config, is_temporary=True) as second,
        ):
            for fault in (nodes.crash, nodes.partition):
                with pytest.raises(shoal.InvalidRequest, match=f"several.*{second.local.name}"):
                    fault(config)
            nodes.crash(first)
            with pytest.raises(shoal.InvalidRequest, match="live node"):
                nodes.crash(first)
            nodes.crash("worker")
            assert live(nodes[0]) == ["n1", "n2"]


async def test_crash_waits_for_the_programs_node_to_join(nursery):
    async def program(config, task_status):
        with suppress(shoal.NodeEnded):
            async with shoal.open_node(config) as node:
                task_status.started(node)
                await trio.sleep_forever()

    async with testing.trio_cluster(2) as nodes:
        await nodes.crash(await nursery.start(program, nodes.config(name="mine")))
        assert [member.name for node in nodes for member in node.members("failed")] == ["mine", "mine"]


async def test_partition_waits_for_the_programs_node_to_join():
    async with testing.trio_cluster(1, lha_suspicion=False) as nodes, shoal.open_node(nodes.config()) as mine:
        await nodes.partition(mine)
        assert [member.name for node in (mine, *nodes) for member in node.members("failed")] == ["n1", "n2"]


async def test_crash_ends_the_block_of_a_trio_program(nursery):
    errors = []

    async def program(config):
        try:
            async with shoal.open_node(config) as node:
                await node.wait(members=99, timeout=60)
        except shoal.NodeEnded as error:
            errors.append(error)

    async with testing.trio_cluster(2) as nodes:
        config = nodes.config()
        nursery.start_soon(program, config)
        await nodes.wait_until(lambda: len(live(nodes[0])) == 3)
        await nodes.crash(config)
        assert "crashed" in str(errors)


def work(config):
    with blocking.Cluster(config):
        time.sleep(120)


def test_worker_process_gets_its_config_and_can_crash():
    with testing.cluster(2) as nodes:
        worker = multiprocessing.get_context("spawn").Process(target=work, args=[nodes.config(name="worker")])
        worker.start()
        try:
            nodes.wait_until(lambda: "worker" in live(nodes[0]), 90)
            with pytest.raises(shoal.InvalidRequest, match="another process"):
                nodes.partition("n1")
            nodes.crash("worker")
            worker.join(30)
            assert worker.exitcode == -signal.SIGKILL
            with pytest.raises(shoal.InvalidRequest, match="live node"):
                nodes.crash("worker")
        finally:
            worker.kill()


def test_partition_is_rejected_even_if_the_switch_learns_of_a_worker_late(monkeypatch):
    read_statuses = switch._read_statuses
    with testing.cluster(2) as nodes:

        def read_late(node):
            is_partitioned = bool(nodes._switch.sides)
            return {name: status for name, status in read_statuses(node).items() if name != "worker" or is_partitioned}

        monkeypatch.setattr(switch, "_read_statuses", read_late)
        worker = multiprocessing.get_context("spawn").Process(target=work, args=[nodes.config(name="worker")])
        worker.start()
        try:
            nodes.wait_until(lambda: "worker" in live(nodes[0]), 90)
            with pytest.raises(shoal.InvalidRequest, match="another process"):
                nodes.partition("n1")
            nodes.wait_until(lambda: all(len(node.members(shoal.Status.ALIVE)) == 3 for node in nodes))
        finally:
            worker.kill()


def test_partition_needs_two_sides():
    with testing.cluster(2) as nodes:
        for side in ((), ("n1", "n2"), ("n9",), (["n1"],)):
            with pytest.raises(shoal.InvalidRequest):
                nodes.partition(*side)


def test_config_survives_pickling(tmp_path):
    (tmp_path / "shoal.toml").write_text("""
        dns = ["127.0.0.1:8600", "127.0.0.2:8600"]
        tags = { role = "db" }
        [[service]]
        name = "db"
        meta = { a = "b" }
        check = { http = "http://127.0.0.1/", interval = "5s", header = { A = ["b"] } }
        [[handler]]
        url = "http://127.0.0.1/"
    """)
    config = load({"config": str(tmp_path / "shoal.toml")}, {}).config
    copy = pickle.loads(pickle.dumps(config))
    assert (copy, copy.given, copy.addresses("dns")) == (config, config.given, config.addresses("dns"))
    with pytest.raises(TypeError):
        copy.tags["role"] = "web"


async def test_partition_cuts_off_a_dial_only_node_although_its_link_stays_open():
    async with testing.trio_cluster(1, lha_suspicion=False) as nodes:
        device = await nodes.add(name="device", dial_only=True)
        assert str(device.address) not in nodes.config().join
        await nodes.wait_until(lambda: device.uplinks.gateways)
        await nodes.partition(device)
        assert (live(device), live(nodes["n1"])) == (["device"], ["n1"])
        with pytest.raises(TimeoutError):
            await nodes["n1"].streams.reach(device.local.id, device.address, 0.2)
        await nodes.heal()
        assert live(device) == ["device", "n1"]
