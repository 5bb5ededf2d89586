"""Handlers in the agent: reloading them, and not loading them when there are none."""

import pytest
import trio

from shoal.agent.handler_loader import Handlers
from shoal.api.facade import Facade
from shoal.protocol.error import InvalidRequest
from tests.shoal.agent.reload_harness import reloading

HANDLER = "[[handler]]\nname='a'\nevents=['user', 'member-join']\nscript='(echo {}; cat) >> out'\n"


@pytest.mark.slow
async def test_reload_adds_changes_and_rejects_handlers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with reloading(tmp_path, "") as agent, trio.open_nursery() as nursery:
        facade = Facade(agent.node)
        handlers = Handlers(facade, nursery)
        handlers.is_listening.set()
        agent.reloader.prepare_handlers = handlers.prepare

        async def fire(payload):
            events = facade.messaging.subscribe()
            await facade.messaging.fire("e", payload)
            await anext(events)
            if handlers._dispatcher is not None:
                await handlers._dispatcher.drain()

        await fire(b"before")
        assert len(await agent.write(HANDLER.format("one"))) == 1
        await fire(b"1")
        assert await agent.write(HANDLER.format("one")) == ()
        with pytest.raises(InvalidRequest):
            await agent.write(HANDLER.format("bad") * 2)
        await fire(b"2")
        await agent.write(HANDLER.format("two"))
        await fire(b"3")
        await agent.write("")
        await fire(b"after")
        nursery.cancel_scope.cancel()
    assert (tmp_path / "out").read_text().split() == ["one", "1", "one", "2", "two", "3"]
