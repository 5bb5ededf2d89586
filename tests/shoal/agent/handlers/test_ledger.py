"""A handler's list of servers ends up right, whatever happens to the agent or its configuration."""

import json
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from shoal.agent.handlers import dispatch, script, webhook_courier
from shoal.agent.handlers.dispatch import Dispatcher
from shoal.agent.handlers.event import Trial
from shoal.api.facade import serf_events
from shoal.node.config.handlers import handler_specs, read_tables
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, member_address
from tests.support.polling import until

WAIT_S = 10
EVENTS = "member-join,member-leave,member-failed"
URL = "http://127.0.0.1:1"


class Balancer:
    """Stands in for the process of a script, and for the receiver of a webhook."""

    def __init__(self):
        self.servers = set()
        self.heard = []
        self.is_stuck = False

    async def run_script(self, spec, event, *_):
        await self._apply(event.kind, [(one.name, str(one.address)) for one in event.members])
        return Trial(True, "")

    async def post(self, spec, id, body):
        request = json.loads(body)
        await self._apply(request["type"], [(one["name"], one["address"]) for one in request["data"]["members"]])

    async def _apply(self, kind, servers):
        await until(lambda: not self.is_stuck, WAIT_S)
        self.heard += [(kind, name) for name, _ in servers]
        if kind == "member-join":
            self.servers.update(servers)
        else:
            self.servers.difference_update(servers)

    async def has(self, *numbers):
        wanted = {(f"n{number}", str(member_address(number))) for number in numbers}
        with trio.move_on_after(WAIT_S):
            await until(lambda: self.servers == wanted, 2 * WAIT_S)
        assert self.servers == wanted


@pytest.fixture
def balancer(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(serf_events, "QUIET_S", 0.01)
    monkeypatch.setattr(dispatch, "DRAIN_S", 0.05)
    balancer = Balancer()
    monkeypatch.setattr(script, "run_script", balancer.run_script)
    monkeypatch.setattr(webhook_courier, "post", balancer.post)
    return balancer


def table(**keys):
    return {"handlers": read_tables([{"events": EVENTS, **keys}], Path("shoal.toml"))}


STYLES = {
    "table": lambda tag="": table(name="lb", script="edit", events=EVENTS + tag),
    "unnamed table": lambda tag="": table(script="edit", events=EVENTS + tag),
    "webhook": lambda tag="": table(name="lb", url=URL, events=EVENTS + tag),
    "serf": lambda tag="": {"event_handlers": [f"member-join{tag}=add", f"member-leave,member-failed{tag}=remove"]},
}
each_style = pytest.mark.parametrize("style", STYLES.values(), ids=STYLES)


def new_node(member_count=3, directory="data"):
    Path(directory).mkdir(exist_ok=True)
    return MemoryNode(member_count, data_dir=Path(directory).absolute())


def specs(node, settings):
    return handler_specs(replace(node.config, **settings))


@asynccontextmanager
async def running(node, settings):
    is_listening = trio.Event()
    is_listening.set()
    async with trio.open_nursery() as nursery:
        dispatcher = Dispatcher(node, nursery, is_listening, from_start=True)
        dispatcher.configure(specs(node, settings))
        yield dispatcher
        nursery.cancel_scope.cancel()


@each_style
async def test_member_leaves_while_the_agent_is_stopping(balancer, style):
    node = new_node()
    async with running(node, style()) as dispatcher:
        await balancer.has(1, 2, 3)
        await dispatcher.drain()
        await dispatcher.finish_scripts()
        await dispatcher.finish_webhooks()
        node.set_status(3, Status.LEFT)
    async with running(new_node(2), style()):
        await balancer.has(1, 2)


@each_style
@pytest.mark.parametrize("is_queued", [False, True], ids=["held", "queued"])
async def test_agent_is_killed_before_a_failure_is_handled(balancer, style, is_queued):
    node = new_node()
    async with running(node, style()):
        await balancer.has(1, 2, 3)
        balancer.is_stuck = True
        node.set_status(3, Status.FAILED)
        if is_queued:
            await until(lambda: any(stats.queued for stats in node.handler_stats.values()), WAIT_S)
        shutil.copytree("data", "killed")
    balancer.is_stuck = False
    async with running(new_node(2, "killed"), style()):
        await balancer.has(1, 2)


async def test_restart_just_after_a_host_was_rebuilt(balancer, monkeypatch):
    rebuilt = {"name": "n2", "address": member_address(2)}
    node = new_node(2)
    async with running(node, STYLES["webhook"]()):
        await balancer.has(1, 2)
        old = node.members.named("n2")
        node.add_member(4, **rebuilt)
        await until(lambda: len(balancer.heard) == 4, WAIT_S)
        alive = [old, *(one for one in node.members.all() if one.id > old.id)]

    node = new_node(1)
    monkeypatch.setattr(node.members, "alive_at_last_stop", lambda only_awaited: iter(alive))
    monkeypatch.setattr(node.members, "is_remembered", lambda id: node.members.get(id) is None)
    async with running(node, STYLES["webhook"]()):
        node.add_member(4, **rebuilt)
        node.add_member(2, has_left=True)
        node.add_member(5)
        await balancer.has(1, 2, 5)


@each_style
async def test_tags_change_with_a_reload(balancer, style):
    node = new_node()
    async with running(node, style(",tag:rack:r2")) as dispatcher:
        await balancer.has(2)
        for number in (3, 2):
            dispatcher.configure(specs(node, style(f",tag:rack:r{number}")))
            await balancer.has(number)


@each_style
async def test_tags_change_with_a_restart(balancer, style):
    for number in (2, 3):
        async with running(new_node(), style(f",tag:rack:r{number}")):
            await balancer.has(number)
