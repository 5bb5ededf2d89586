"""What an embedded node knows once it has joined, and how long it takes to leave."""

import pytest
import trio

import shoal
from shoal.simulations.operations import simulate, simulated

pytestmark = pytest.mark.slow

PROMPT_S = 0.1


@pytest.mark.parametrize("way", ["stop", "crash", "leave"])
@pytest.mark.parametrize("has_seed", [False, True])
@simulated(nodes=6, rejoin_after_leave=True)
async def test_joined_waits_until_a_restarted_node_knows_every_member(cluster, way, has_seed):
    worker = cluster["n6"]
    await getattr(worker, way)()
    await cluster.add()
    await trio.sleep(1)
    await worker.start([cluster["n1"]] if has_seed else [])
    began = trio.current_time()
    await worker.node.joined()
    assert worker.ring() == [f"n{number}" for number in range(1, 8)]
    assert trio.current_time() - began < 1


@simulated(nodes=6)
async def test_joined_waits_for_the_others_after_a_power_cut(cluster):
    rings = []

    async def work(machine, delay_s):
        await machine.reboot(delay_s)
        await machine.node.joined()
        rings.append(len(machine.ring()))

    await trio.sleep(10)
    async with trio.open_nursery() as nursery:
        for number, machine in enumerate(cluster.machines):
            nursery.start_soon(work, machine, 5 + number * 0.3)
    assert rings == [6] * 6


@simulated(nodes=3)
async def test_joined_returns_if_no_sync_is_possible(cluster):
    worker = cluster["n3"]
    await worker.stop()
    cluster.links.block("n3", "tcp")
    await worker.start()
    await worker.node.joined(timeout=3)
    assert len(worker.ring()) > 1


async def _time_leave(machine):
    began = trio.current_time()
    await machine.node.leave(stay=True)
    return trio.current_time() - began


@pytest.mark.parametrize("nodes", [2, 3, 5])
@pytest.mark.parametrize("way", ["crash", "lose", "stop"])
@pytest.mark.parametrize("status", ["suspect", "failed"])
def test_leave_does_not_wait_for_a_member_that_is_known_to_be_down(nodes, way, status):
    async def script(cluster):
        n1, n2, *others = cluster.machines
        await getattr(n2, way)()
        await cluster.until(lambda: n1.statuses()["n2"] in (status, "failed"), 700)
        assert await _time_leave(n1) < PROMPT_S
        assert all(machine.statuses()["n1"] == "left" for machine in others)

    simulate(script, nodes)


@simulated(nodes=2)
async def test_newcomer_does_not_wait_for_a_member_that_failed_before_it_came(cluster):
    await cluster["n2"].lose()
    await cluster.until(lambda: cluster["n1"].statuses()["n2"] == "failed")
    newcomer = await cluster.add()
    await newcomer.node.joined()
    assert await _time_leave(newcomer) < PROMPT_S


@pytest.mark.parametrize(("nodes", "way", "limit_s"), [(2, "crash", 1), (3, "crash", 1), (3, "lose", 2.5)])
def test_leave_gives_up_on_a_member_that_has_just_died(nodes, way, limit_s):
    async def script(cluster):
        await getattr(cluster["n2"], way)()
        assert await _time_leave(cluster["n1"]) < limit_s

    simulate(script, nodes)


@simulated(nodes=4)
async def test_members_that_leave_together_do_not_wait_for_each_other(cluster):
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        for machine in cluster.machines:
            nursery.start_soon(machine.leave)
    assert trio.current_time() - began < PROMPT_S


@simulated(nodes=3)
async def test_member_that_was_away_learns_that_a_leave_was_an_error(cluster):
    _, n2, n3 = cluster.machines
    await n3.stop()
    await n2.node.leave(stay=True, on_error=True)
    await n3.start()
    await trio.sleep(5)
    assert "ended with an error" in str(await n3.journal("name=n2"))
    assert "ended with an error" in str((await n3.http("/v1/cluster/explain/n2")).json())

    await n2.node.join([n3.address])
    await n2.node.leave(stay=True)
    assert not n3.node.member("n2").record.left_on_error


@simulated(nodes=2)
async def test_what_a_node_has_received_can_be_read_after_it_stopped(cluster):
    n1, n2 = cluster.machines
    node = n2.node
    await n1.node.send("n2", b"hello")
    await n1.node.fire("deploy")
    await trio.sleep(1)
    await n2.stop()
    assert [message.payload async for message in node.messages()] == [], "the next start gets them"
    assert [event.name async for event in node.subscribe(replay=True)] == ["deploy"]
    assert [len(batch.entries) async for batch in node.changes(after=0)] == [1]
    assert len(await node.instances("web")) == 2
    await n2.start()
    assert (await anext(n2.node.messages())).payload == b"hello"


@pytest.mark.end_to_end
@pytest.mark.parametrize("way", ["join", "invitation", "stays away"])
def test_node_is_whole_again_after_a_leave_without_stay(tmp_path, way):
    async def main():
        config = shoal.Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")
        other = config.replace(name="b", data_dir=tmp_path / "b", key_file=tmp_path / "a/cluster.key")
        async with shoal.open_node(config) as a, shoal.open_node(other) as b:
            await a.register("web")
            await b.join(str(a.address))
            await b.leave()
            await b.wait_ended()
            if way != "stays away":
                await (b.join(str(a.address)) if way == "join" else a.caller.invite(b.address))
                await b.wait(members=2, service="web", timeout=10)
                assert b.facade.health().ok
                assert not b.ending.is_set()
            b.end("the program said so")
            await trio.sleep(5)

    with pytest.raises(shoal.NodeEnded, match="said so"):
        trio.run(main)


@pytest.mark.end_to_end
def test_crash_of_a_task_ends_a_shielded_leave_and_is_the_only_error(tmp_path):
    async def crash():
        raise ZeroDivisionError

    async def main():
        async with shoal.open_node(shoal.Config.local(bind="127.0.0.1:0", data_dir=tmp_path)) as node:
            try:
                node.streams.nursery.start_soon(crash)
                await trio.sleep_forever()
            finally:
                with trio.fail_after(5, shield=True):
                    await node.leave()

    with pytest.raises(shoal.NodeEnded) as raised:
        trio.run(main)
    assert isinstance(raised.value.__cause__, ZeroDivisionError)
