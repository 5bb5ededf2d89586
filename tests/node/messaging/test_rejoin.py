"""A node that left skips the events that were fired while it was out, however it returns."""

from contextlib import AsyncExitStack

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.protocol.swim.messaging.event_log import EventLog
from tests.support.polling import until

TRANSIT_S = 0.5
"""An event's age omits its time in transit, so it must precede the join by more than that."""


@pytest.mark.slow
@pytest.mark.parametrize("restarts_again", [False, True])
@pytest.mark.parametrize("way", ["join", "invite", "restart, join", "restart, invite", "stay_out, invite", "rejoin"])
async def test_rejoining_skips_the_events_fired_meanwhile(tmp_path, monkeypatch, way, restarts_again):
    async def restart(bind, **options):
        await process.aclose()
        config = Config.lan(name="b", data_dir=tmp_path / "b", bind=str(bind), key_file=key_file, **options)
        return await process.enter_async_context(open_node(config))

    key_file = tmp_path / "a" / "cluster.key"
    with trio.fail_after(60):
        async with (
            open_node(Config.lan(name="a", data_dir=tmp_path / "a", bind="127.0.0.1:0")) as a,
            AsyncExitStack() as process,
        ):
            b = await restart("127.0.0.1:0")
            await b.join([str(a.address)])
            await b.leave()
            if "," in way:
                b = await restart(b.address, stay_out=way.startswith("stay_out"))
            await a.fire("reboot")
            await trio.sleep(TRANSIT_S)
            if restarts_again:  # before it has heard of the event, so that no cursor protects it
                monkeypatch.setattr(EventLog, "handle", lambda *_: None)

            if way == "rejoin":
                b = await restart(b.address, rejoin_after_leave=True)
            elif way.endswith("invite"):
                await a.caller.invite(b.address)
            else:
                await b.join([str(a.address)])
            await until(lambda: a.membership.live_count == b.membership.live_count == 2, 30)

            events = b.subscribe()
            owed = await a.fire("deploy")
            if restarts_again:
                b = await restart(b.address)
                events = b.subscribe()
                monkeypatch.undo()
            assert await anext(events) == owed


@pytest.mark.slow
async def test_restart_catches_up_although_the_clock_was_set_back(tmp_path, monkeypatch):
    async with open_node(Config.lan(name="a", data_dir=tmp_path / "a", bind="127.0.0.1:0")) as a:
        config = Config.lan(name="b", data_dir=tmp_path / "b", bind="127.0.0.1:0", key_file=tmp_path / "a/cluster.key")
        async with open_node(config) as b:
            await b.join([str(a.address)])
        missed = await a.fire("missed")
        monkeypatch.setattr("shoal.node.storage.state.wall_time", lambda: 1.0)
        async with open_node(config) as b:
            with trio.fail_after(30):
                assert await anext(b.subscribe()) == missed
