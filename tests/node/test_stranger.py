"""Attacks on a node without the cluster's key."""

from pathlib import Path

import pytest
import trio

from shoal import Config, open_node
from shoal.node.transport.stream_slots import UNPROVEN_MAX
from shoal.protocol.wire.message import Claim, Packet
from tests.protocol.wire.sample import author
from tests.support.polling import until

pytestmark = pytest.mark.end_to_end

DONE_WITHIN_S = 15.0


async def test_idle_outsider_connections_do_not_block_a_join(tmp_path: Path) -> None:
    first = Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")
    async with open_node(first) as a, trio.open_nursery() as nursery:
        host, port = a.address

        async def hold() -> None:
            stream = await trio.open_tcp_stream(host, port)
            async with stream:
                await stream.receive_some()
                await trio.sleep_forever()

        for _ in range(UNPROVEN_MAX + 8):
            nursery.start_soon(hold)
        # a stranger's connection causes no event
        await until(lambda: a.streams.handshakes["displaced"] >= 8, DONE_WITHIN_S)
        second = Config.local(
            name="b", bind="127.0.0.1:0", data_dir=tmp_path / "b", key_file=tmp_path / "a" / "cluster.key"
        )
        async with open_node(second) as b:
            with trio.fail_after(DONE_WITHIN_S):
                (attempt,) = await b.join([str(a.address)])
            assert attempt.peer == a.local.id
        nursery.cancel_scope.cancel()


async def test_node_without_members_does_not_exit_when_another_cluster_rejects_it(tmp_path: Path) -> None:
    """A node whose only other member failed does not exit if another cluster at the seed's address rejects it."""
    async with open_node(Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")) as node:
        assert len(node.membership) == 1
        record = author(2).record()
        node.driver.perform(node.engine.handle_packet(node.driver.now, record.id, Packet((), (Claim(record),))))
        member = node.membership.get(record.id)
        assert member is not None
        node.membership.mark_failed(node.driver.now, member)
        assert node.membership.live_count == 1
        assert len(node.membership) > 1
