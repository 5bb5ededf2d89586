"""Joining through many addresses, and the effect of a join or a leave on the seeds."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
import trio.testing

from shoal.api.facade.cluster import ClusterOperations
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.presence import JOINS_AT_ONCE_MAX
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.services.topic_index import NODES
from shoal.node.startup import bring_up
from shoal.node.transport.connection import name_peer
from shoal.protocol.address import Address
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a node that is alone."""
    async with bring_up(Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
        yield node


@pytest.mark.slow
async def test_join_limits_concurrent_attempts(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Eight addresses are tried at a time. Untried and silent addresses get different reasons."""
    tried: list[Address] = []

    async def join_address(address: Address) -> Attempt:
        tried.append(address)
        if address.port > 2:
            await trio.sleep_forever()
        return Attempt(peer=MemberId(bytes(16)))

    monkeypatch.setattr(node.dialer, "join", join_address)
    attempts = await node.join([f"127.0.0.1:{port}" for port in range(1, 65)], timeout_s=0.3)
    assert sorted(address.port for address in tried) == list(range(1, JOINS_AT_ONCE_MAX + 3))
    assert [attempt.joined for attempt in attempts] == [True, True] + [False] * 62
    assert attempts[2].reason == "127.0.0.1:3 did not respond within 0.3 s"
    assert attempts[63].reason == "127.0.0.1:64 was not tried within 0.3 s"


@pytest.mark.parametrize(
    ("reason", "shown"),
    [
        (Refusal.UNKNOWN_KEY.sentence, "10.0.0.4:7946 does not have this node's cluster key, which was retired "),
        (Refusal.REVOKED.sentence, "10.0.0.4:7946: this node's identity was revoked in the cluster: "),
        (Refusal.REVOKED.own_sentence, "10.0.0.4:7946's identity was revoked in the cluster: "),
        (Refusal.NAME_IN_USE.sentence, "10.0.0.4:7946: another live member uses this node's name: "),
        (Refusal.NAME_IN_USE.own_sentence, "10.0.0.4:7946 has the name of another live member: start it with "),
        ("the peer closed the connection", "10.0.0.4:7946 closed the connection"),
        ("10.0.0.4:7946: connection refused", "10.0.0.4:7946: connection refused"),
    ],
)
def test_rejected_join_names_the_node_to_fix(reason: str, shown: str) -> None:
    assert name_peer(Address("10.0.0.4", 7946), reason).startswith(shown)


async def test_leave_and_return_of_a_lone_node_wake_waiting_requests(node: Node) -> None:
    for act in (lambda: node.leave(stay=True), lambda: node.join([str(node.address)])):
        index = node.catalog.topics.index(NODES)
        with trio.fail_after(5):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(node.catalog.topics.wait, NODES, index)
                nursery.start_soon(act)
        assert node.catalog.shown_ids() == ([] if node.is_leaving else [node.local.id])
        assert (node.local.serf_status is Status.LEFT) == node.is_leaving


async def test_failed_join_after_a_leave_changes_nothing(node: Node, closed_address: str) -> None:
    """Its own address does not make a join a success, which HTTP, RPC and Python would otherwise report."""
    await node.leave(stay=True)
    unresolvable = "empty..label:1"  # fails without a DNS query
    for addresses in ([unresolvable], [closed_address], [str(node.address), closed_address]):
        report = await ClusterOperations(node).join(addresses, 5)
        assert (node.is_leaving, node.seeds.is_paused, node._state.store.load_own().left) == (True, True, True)
        assert report.answered == 0
        assert "stays out" in report.errors[-1]


async def test_node_that_left_returns_alone_by_joining_its_own_address(node: Node) -> None:
    await node.leave(stay=True)
    report = await ClusterOperations(node).join([str(node.address)], 5)
    assert (report.joined, report.errors) == (1, ())
    assert (node.is_leaving, node.seeds.is_paused, node._state.store.load_own().left) == (False, False, False)


async def test_failed_join_after_a_leave_and_a_restart_seeks_nobody(tmp_path: Path, closed_address: str) -> None:
    config = Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")
    async with bring_up(config) as node:
        await node.leave()
    async with bring_up(config) as node:
        await node.join([closed_address])
        assert node.is_waiting


async def test_node_that_left_and_restarted_returns_by_joining_its_own_address(tmp_path: Path) -> None:
    config = Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")
    async with bring_up(config) as node:
        await node.leave()
    async with bring_up(config) as node:
        report = await ClusterOperations(node).join([str(node.address)], 5)
        assert (report.joined, report.errors, node.is_waiting) == (1, (), False)


async def test_leave_is_logged_with_its_requester(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("INFO", logger="shoal"):
        await node.leave(stay=True, why="asked by HTTP with the token 5f0c2d1e9ab34478 from 10.0.0.9")
    assert "leaving and staying out: asked by HTTP with the token 5f0c2d1e9ab34478 from 10.0.0.9" in caplog.messages


async def _first_ports(node: Node, seed: str) -> set[int]:
    """Return the ports that come first in 40 resolutions of a seed."""
    return {(await node.seeds._resolve(seed))[0].port for _ in range(40)}


async def test_addresses_of_a_seed_share_the_joins(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(_: str) -> list[Address]:
        return [Address("127.0.0.1", 1), Address("127.0.0.1", 2)]

    monkeypatch.setattr(node.dialer, "resolve", resolve)
    assert await _first_ports(node, "seeds.test") == {1, 2}


async def test_srv_records_keep_their_order(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def lookup_srv(*_: object) -> list[str]:
        return ["127.0.0.1:1", "127.0.0.1:2"]

    monkeypatch.setattr("shoal.node.cluster.seed_list.lookup_srv", lookup_srv)
    config = Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0", join=("srv+seeds.test",))
    async with bring_up(config) as node:  # it does not dial its seeds
        assert await _first_ports(node, "srv+seeds.test") == {1}


async def test_dead_seed_ends_a_leave_from_the_previous_run(tmp_path: Path, closed_address: str) -> None:
    config = Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")
    async with bring_up(config) as node:
        await node.leave()
    async with bring_up(config.replace(join=[closed_address])) as node, trio.open_nursery() as nursery:
        assert node.is_waiting
        nursery.start_soon(node.run_seeds)
        with trio.fail_after(10):
            while not node.seeds.has_tried_all or node.is_waiting:
                await trio.sleep(0.01)
        nursery.cancel_scope.cancel()
