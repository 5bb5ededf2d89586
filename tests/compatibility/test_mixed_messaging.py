"""An agent of 0.1.0-build2 stays a healthy member while newer nodes exchange events, queries and messages."""

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.messaging.values import QuerySummary, UnsupportedMember
from shoal.node.startup import open_node
from shoal.protocol.status import Status

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


async def test_released_agent_stays_healthy_while_events_flow(old, tmp_path):
    def config(name):
        key_file = old.data_dir / "cluster.key"
        return Config.lan(name=name, data_dir=tmp_path / name, bind="127.0.0.1:0", key_file=key_file, join=[old.gossip])

    with trio.fail_after(60):
        async with open_node(config("a")) as a, open_node(config("b")) as b:
            for node in (a, b):
                while len(node.members(Status.ALIVE)) < 3:
                    await node.wait_members_changed()
            events = b.subscribe()
            for number in range(80):  # long enough for every member to probe every other
                assert await a.fire("tick", bytes([number]) * 2_000) == await anext(events)
                await trio.sleep(0.1)
            summary = [result async for result in a.query("q")][-1]
            assert summary == QuerySummary(declined=("a", "b"), unsupported=("old",))
            await a.send("b", b"hello")
            with pytest.raises(UnsupportedMember):
                await a.send("old", b"hello")
            assert len(a.members(Status.ALIVE)) == len(b.members(Status.ALIVE)) == 3
            assert old.statuses() == dict.fromkeys(("old", "a", "b"), "alive")
            assert not old.history("member-failed")
            assert old.drops("malformed") == old.drops("bad_signature") == 0
