"""A handler's list of servers ends up right, whatever happens to the agent or its configuration."""

import json
import shutil
import sqlite3
import threading
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from shoal.agent.handlers import dispatch, ledger_file, member_lists, script, webhook_courier, webhook_queue
from shoal.agent.handlers.dispatch import Dispatcher
from shoal.agent.handlers.event import Trial
from shoal.agent.handlers.script import run_script as run_real_script
from shoal.agent.handlers.webhook_file import QueueFile
from shoal.api.facade import serf_events
from shoal.node.config.handlers import handler_specs, read_tables
from shoal.node.storage.error import StoreError
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, member_address, member_id
from tests.node import cut_off
from tests.support.polling import until

pytestmark = pytest.mark.slow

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
    monkeypatch.setattr(member_lists, "RETRY_S", 0.01)
    monkeypatch.setattr(serf_events, "RECHECK_S", 0.01)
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


async def test_handler_that_a_reload_adds_gets_only_what_follows(balancer):
    node = new_node()
    async with running(node, {}) as dispatcher:
        dispatcher.configure(specs(node, STYLES["table"]()))
        node.add_member(4)
        await balancer.has(4)
    async with running(new_node(1), STYLES["table"]()):
        await balancer.has(1)
    assert ("member-leave", "n2") in balancer.heard


async def test_lists_with_the_same_command_keep_their_own_servers(balancer):
    handlers = {"event_handlers": [f"{EVENTS},tag:rack:r{number}=edit" for number in (2, 3)]}
    for count in (2, 4):
        async with running(new_node(), handlers):
            await until(lambda count=count: len(balancer.heard) >= count, WAIT_S)
    assert {kind for kind, _ in balancer.heard} == {"member-join"}


@each_style
async def test_handled_departure_is_not_repeated(balancer, style):
    node = new_node()
    async with running(node, style()) as dispatcher:
        await balancer.has(1, 2, 3)
        node.set_status(3, Status.LEFT)
        await balancer.has(1, 2)
        await dispatcher.drain()
    node = new_node(2)
    node.add_member(4)
    async with running(node, style()):
        await balancer.has(1, 2, 4)
    assert balancer.heard.count(("member-leave", "n3")) == 1


async def test_first_departure_leaves_the_row_that_the_second_needs(balancer, monkeypatch):
    async def stick_at_the_second_failure(spec, event, *_):
        balancer.is_stuck |= event.kind == "member-failed" and ("member-failed", "n3") in balancer.heard
        return await balancer.run_script(spec, event)

    node = new_node()
    async with running(node, STYLES["table"]()):
        await balancer.has(1, 2, 3)
        monkeypatch.setattr(script, "run_script", stick_at_the_second_failure)
        balancer.is_stuck = True
        for count, status in enumerate((Status.FAILED, Status.ALIVE, Status.FAILED), 1):
            node.set_status(3, status)
            await until(lambda count=count: node.handler_stats["lb"].queued == count, WAIT_S)
        balancer.is_stuck = False
        await until(lambda: balancer.is_stuck, WAIT_S)
    balancer.is_stuck = False
    monkeypatch.setattr(script, "run_script", balancer.run_script)
    async with running(new_node(2), STYLES["table"]()):
        await balancer.has(1, 2)


@pytest.mark.parametrize("target", [{"script": "edit"}, {"url": URL}], ids=["script", "webhook"])
async def test_full_queue_only_delays_joins_and_departures(balancer, target):
    node = new_node()
    async with running(node, table(name="lb", queue_size=1, **target)):
        await balancer.has(1, 2, 3)
        stats = node.handler_stats["lb"]
        dropped = stats.dropped
        balancer.is_stuck = True
        node.set_status(2, Status.FAILED)
        node.set_status(3, Status.LEFT)
        node.add_member(4)
        await until(lambda: stats.dropped > dropped, WAIT_S)
        balancer.is_stuck = False
        await balancer.has(1, 4)


async def test_departure_that_0_12_saved_survives_another_stop(balancer):
    balancer.servers = {("n9", str(member_address(9)))}
    member = {
        "id": member_id(9),
        "name": "n9",
        "address": member_address(9),
        "region": "",
        "datacenter": "",
        "tags": {},
    }
    node = new_node(1)
    saved = {"lb": [{"kind": "member-leave", "index": 1, "at": 1.0, "members": [member]}]}
    Path("data/handler-departures.json").write_text(json.dumps(saved))
    balancer.is_stuck = True
    async with running(node, STYLES["table"]()):
        await until(lambda: node.handler_stats["lb"].queued == 2, WAIT_S)
    balancer.is_stuck = False
    async with running(new_node(1), STYLES["table"]()):
        await balancer.has(1)


@pytest.mark.parametrize("events", ["user", "member-join"])
async def test_handler_without_departures_stores_nothing(balancer, events):
    async with running(new_node(), table(script="edit", events=events)) as dispatcher:
        await dispatcher.drain()
    assert not list(Path("data").glob("ledgers.db*"))


async def test_start_among_the_same_members_writes_nothing(balancer, monkeypatch):
    writes = []
    for _ in range(2):
        balancer.servers.clear()
        async with running(new_node(), STYLES["table"]()):
            await balancer.has(1, 2, 3)
        monkeypatch.setattr(QueueFile, "write", lambda _, changes: writes.append(changes))
    assert writes == []


@pytest.mark.parametrize("method", ["read", "write"])
@pytest.mark.parametrize("hangs", [False, True], ids=["full", "hung"])
async def test_bad_disk_is_logged_and_made_up_for(balancer, monkeypatch, caplog, method, hangs):
    async with running(new_node(3), STYLES["table"]()):
        await balancer.has(1, 2, 3)

    is_repaired = threading.Event()
    original = getattr(QueueFile, method)

    def use_disk(*arguments):
        if not is_repaired.wait(WAIT_S if hangs else 0):
            raise StoreError("the disk is full")
        return original(*arguments)

    monkeypatch.setattr(QueueFile, method, use_disk)
    monkeypatch.setattr(ledger_file, "WAIT_S", 0.05)
    monkeypatch.setattr(webhook_queue, "RETRY_S", 0.01)
    node = new_node(2)
    node.add_member(4)
    async with running(node, STYLES["table"]()):
        await until(lambda: ("member-join", "n4") in balancer.heard, WAIT_S)
        assert any(record.levelname in ("WARNING", "ERROR") for record in caplog.records)
        is_repaired.set()
        await balancer.has(1, 2, 4)
    async with running(new_node(2), STYLES["table"]()):
        await balancer.has(1, 2)


async def test_damaged_file_is_replaced(balancer):
    node = new_node()
    Path("data/ledgers.db").write_text("no database" * 100)
    async with running(node, STYLES["table"]()):
        await balancer.has(1, 2, 3)
    async with running(new_node(2), STYLES["table"]()):
        await balancer.has(1, 2)
    assert Path("data/ledgers.db.damaged").exists()


async def test_damaged_row_spares_the_others(balancer):
    async with running(new_node(), STYLES["table"]()):
        await balancer.has(1, 2, 3)
    with closing(sqlite3.connect("data/ledgers.db")) as connection, connection:
        assert connection.execute("UPDATE entries SET body = x'ff' WHERE id LIKE '% n2'").rowcount == 1
    async with running(new_node(2), STYLES["table"]()):
        await balancer.has(1, 2)


@pytest.mark.parametrize("other", [",tag:rack:r2", ",tag:rack:r3"], ids=["old list", "new list"])
async def test_edited_script_moves_between_lists_that_have_other_scripts(balancer, monkeypatch, other):
    async def run_script(spec, event, *_):
        return Trial(True, "") if spec.script == "other" else await balancer.run_script(spec, event)

    def handlers(number):
        return {"event_handlers": [f"{EVENTS},tag:rack:r{number}=edit", f"{EVENTS}{other}=other"]}

    monkeypatch.setattr(script, "run_script", run_script)
    node = new_node()
    async with running(node, handlers(2)) as dispatcher:
        await balancer.has(2)
        dispatcher.configure(specs(node, handlers(3)))
        await balancer.has(3)


@each_style
async def test_member_goes_while_the_agent_is_out_of_the_cluster(balancer, style):
    node = new_node()
    async with running(node, style()):
        await balancer.has(1, 2, 3)
        node.set_status(1, Status.LEFT)
        await balancer.has(2, 3)
        await node.node.join([str(member_address(2))])
        await balancer.has(1, 2, 3)  # n3 may only be missing from a partial view
        cut_off.wait(node, 60, 2)
        await balancer.has(1, 2)


@pytest.mark.parametrize("kind", ["member-leave", "member-reap"])
async def test_queued_removal_of_a_failed_member_survives_a_stop(balancer, kind):
    """This script keeps a failed server, which the balancer's own health check takes out of use."""
    handlers = table(name="lb", script="edit", events="member-join,member-leave,member-reap")
    node = new_node()
    async with running(node, handlers):
        await balancer.has(1, 2, 3)
        node.set_status(3, Status.FAILED)
        node.add_member(4)
        await balancer.has(1, 2, 3, 4)
        balancer.is_stuck = True
        if kind == "member-leave":
            node.set_status(3, Status.LEFT)
        else:
            node.reap(3)
        await until(lambda: node.handler_stats["lb"].queued, WAIT_S)
    balancer.is_stuck = False
    async with running(new_node(2), handlers):
        await balancer.has(1, 2)


async def test_departure_whose_script_is_terminated_with_the_agent_is_repeated(balancer, monkeypatch):
    """By default, systemd sends SIGTERM to all processes of a service."""
    handlers = table(name="lb", script="kill $$")
    node = new_node()
    async with running(node, handlers):
        await balancer.has(1, 2, 3)
        monkeypatch.setattr(script, "run_script", run_real_script)
        for count, number in enumerate((2, 3), 1):
            node.set_status(number, Status.LEFT)
            await until(lambda count=count: node.handler_stats["lb"].failed == count, WAIT_S)
    monkeypatch.setattr(script, "run_script", balancer.run_script)
    async with running(new_node(1), handlers):
        await balancer.has(1, 2)  # the agent outlived the run for n2, so that was an ordinary failure
