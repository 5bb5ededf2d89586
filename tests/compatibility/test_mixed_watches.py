"""Agents of 0.1.0-build2 have no watch connections, and crashes are detected across versions."""

import pytest
import trio

from shoal import Config, Status, open_node
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Dial
from tests.support.polling import until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


async def test_released_agent_is_not_watched_and_crashes_are_detected_both_ways(old, tmp_path):
    def config(name):
        return Config.lan(
            name=name,
            data_dir=tmp_path / name,
            bind="127.0.0.1:0",
            key_file=old.data_dir / "cluster.key",
            join=[old.gossip],
            restart_grace=0,
        )

    dials = []
    async with open_node(config("a")) as a:
        a.driver.subscribe(dials.append, Dial)
        async with open_node(config("b")) as b:
            b.driver.subscribe(dials.append, Dial)
            await until(lambda: a.engine.watches.watched and b.engine.watches.watched, 30)
            await trio.sleep(4)  # every member probes every other
            assert old.statuses() == dict.fromkeys(("old", "a", "b"), "alive")
            assert len(a.members(Status.ALIVE)) == len(b.members(Status.ALIVE)) == 3
            assert old.metric("shoal_handshakes_total", result="failed") == old.drops("malformed") == 0

        # b has closed its sockets without leaving, which looks like a crash.
        await until(lambda: old.sees("b", "failed"), 30)
        assert [entry["name"] for entry in old.history("member-failed")] == ["b"]
        old.kill()
        await until(lambda: len(a.members(Status.FAILED)) == 2, 30)
    assert {dial.to for dial in dials if dial.purpose is Purpose.WATCH} == {a.local.id, b.local.id}
