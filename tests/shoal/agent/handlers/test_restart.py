"""A clean stop and start of the agent neither loses nor repeats a user event or a departure."""

import json
import subprocess
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
import trio

from shoal.agent import run
from shoal.agent.handlers import dispatch, webhook_courier
from shoal.node.config.config import Config
from shoal.node.startup import bring_up, open_node
from tests.support.polling import until, wait_until

WAIT_S = 15


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("out").touch()


def settings(name, **changes):
    return Config.local(name=name, bind="127.0.0.1:0", http="off", data_dir=Path(name).absolute(), **changes)


def handled():
    return Path("out").read_text().split()


@asynccontextmanager
async def agent(*handlers, **changes):
    config = settings("n1", event_handlers=list(handlers), **changes)
    async with bring_up(config) as node, trio.open_nursery() as nursery:
        nursery.start_soon(run._Agent(node, config, lambda: config).run)
        yield node
        node.ending.set()


@pytest.mark.slow
async def test_unsent_and_held_events_run_before_the_exit():
    async with agent("user=cat >> out") as node:
        await node.fire("held", b"held", coalesce=True)
        for number in range(8):
            await node.fire("e", b"%d" % number)
    async with agent("user=cat >> out"):
        await until(lambda: len(handled()) >= 9, WAIT_S)
    assert sorted(handled()) == [*"01234567", "held"]


@pytest.mark.slow
async def test_running_script_finishes_and_its_queue_runs_once_after_the_restart(monkeypatch):
    monkeypatch.setattr(dispatch, "DRAIN_S", 0.01)
    monkeypatch.setattr(dispatch, "FINISH_S", 0.01, raising=False)
    handler = "user=read x; touch started; for i in $(seq 300); do test -e go || sleep 0.05; done; echo; echo $x >> out"
    async with agent(handler) as node:
        for number in range(3):
            await node.fire("e", b"%d" % number)
        await until(Path("started").exists, WAIT_S)
    Path("go").touch()
    await until(handled, WAIT_S)
    for last in "34":
        async with agent(handler) as node:
            await node.fire("e", last.encode())
            await until(lambda last=last: last in handled(), WAIT_S)
    assert handled() == [*"01234"]


BLOCKED = "touch started; for i in $(seq 300); do test -e go || sleep 0.05; done"
RECORD = 'while read name host rest; do echo "$SERF_EVENT:$name:$host:$(echo $rest | tr " " :)" >> out; done'


async def stop_with_a_queued_departure(handlers, peer_settings):
    """Have n2 leave while n1's first handler is busy, and stop n1. Return the settings with which n2 joined."""
    async with agent(*handlers) as node:
        joining = {"join": [str(node.address)], "key_file": Path("n1", run.KEY_FILE_NAME), **peer_settings}
        async with open_node(settings("n2", **joining)) as peer:
            await until(lambda: events_of("n2"), WAIT_S)
            await node.fire("block")
            await until(Path("started").exists, WAIT_S)
            await peer.leave()
        await until(lambda: node.members("left"), WAIT_S)
    Path("go").touch()
    return joining


def events_of(name):
    return [line for line in handled() if f":{name}:" in line]


@pytest.mark.slow
async def test_queued_departure_runs_once_after_the_restart(monkeypatch):
    monkeypatch.setattr(dispatch, "DRAIN_S", 0.01)
    monkeypatch.setattr(dispatch, "FINISH_S", 0.01)
    handler = f"user,member-join,member-leave=if [ $SERF_EVENT = user ]; then {BLOCKED}; else {RECORD}; fi"
    await stop_with_a_queued_departure([handler], {"tags": {"role": "web"}, "datacenter": "east"})
    for starts in (2, 3):
        async with agent(handler):
            await until(lambda starts=starts: len(events_of("n1")) == starts, WAIT_S)
    join, leave = events_of("n2")
    assert join == "member-join:n2:127.0.0.1:web:role=web,dc=east"
    assert leave == join.replace("join", "leave")


@pytest.mark.slow
async def test_saved_departure_precedes_another_scripts_join(monkeypatch):
    """The member is back by the restart, so its departure must not remove it after the join has added it."""
    monkeypatch.setattr(dispatch, "DRAIN_S", 0.01)
    monkeypatch.setattr(dispatch, "FINISH_S", 0.01)
    remove = f"user,member-leave=if [ $SERF_EVENT = user ]; then {BLOCKED}; else sleep 4; {RECORD}; fi"
    handlers = (remove, f"member-join={RECORD}")
    joining = await stop_with_a_queued_departure(handlers, {})
    async with agent(*handlers) as node, open_node(settings("n2", **joining | {"join": [str(node.address)]})):
        await until(lambda: len(events_of("n2")) == 3, WAIT_S)
    assert [line.partition(":")[0] for line in events_of("n2")] == ["member-join", "member-leave", "member-join"]


@pytest.mark.slow
async def test_webhook_request_in_flight_is_not_repeated(monkeypatch):
    names = []

    async def post(spec, id, body):
        names.append(json.loads(body)["data"]["name"])
        await node.ending.wait()
        await trio.sleep(0.2)

    monkeypatch.setattr(webhook_courier, "post", post)
    for count, name in enumerate("ab", 1):
        async with agent("user=http://127.0.0.1:1") as node:
            await node.fire(name)
            await until(lambda count=count: len(names) >= count, WAIT_S)
    assert names == ["a", "b"]


@pytest.mark.slow
async def test_steady_events_survive_a_restart(monkeypatch):
    monkeypatch.setattr(dispatch, "DRAIN_S", 0.01)
    fired = []

    async def fire():
        for number in range(1_000):
            await peer.fire("e", b"%d" % number)
            fired.append(str(number))
            await trio.sleep(0.1)

    async with open_node(settings("n2")) as peer:
        joining = {"join": [str(peer.address)], "key_file": Path("n2", run.KEY_FILE_NAME), "rpc": "127.0.0.1:0"}
        async with trio.open_nursery() as nursery:
            async with agent("user=sleep 0.15; cat >> out", **joining) as node:
                await until(lambda: len(node.members()) == len(peer.members()) == 2, WAIT_S)
                nursery.start_soon(fire)
                await until(handled, WAIT_S)
            await trio.sleep(0.2)
            nursery.cancel_scope.cancel()
        async with agent("user=sleep 0.15; cat >> out", **joining):
            await until(lambda: fired[-1] in handled(), WAIT_S)
    assert handled() == fired


@pytest.mark.slow
def test_sighup_during_startup_reloads_once_the_agent_is_up():
    Path("a.toml").touch()
    program = """
import os, pathlib, signal, sys
def hang_up(event, arguments):
    if event == "import" and arguments[0] == "shoal.cli.root":
        os.kill(os.getpid(), signal.SIGHUP)
    if event == "import" and arguments[0] == "shoal.agent.run":
        pathlib.Path("a.toml").write_text("event_handlers = ['user=true']")
sys.addaudithook(hang_up)
from shoal.cli import main
main()
"""
    flags = ["--config=a.toml", "--bind=127.0.0.1:0", "--http=off", "--data-dir=d"]
    with (
        Path("out").open("w") as log,
        subprocess.Popen([sys.executable, "-c", program, "agent", *flags], stdout=log, stderr=log) as process,
    ):
        try:
            wait_until("the reload", lambda: process.poll() is not None or "user=true" in Path("out").read_text(), 60)
        finally:
            process.terminate()
    assert process.returncode == 0


@pytest.mark.slow
async def test_restart_reports_no_departure_of_a_dial_only_member():
    handler = f"member-join,member-leave,member-failed={RECORD}"
    async with AsyncExitStack() as stack:
        server = await stack.enter_async_context(open_node(settings("n0")))
        joining = {"join": [str(server.address)], "key_file": Path("n0", run.KEY_FILE_NAME)}
        await stack.enter_async_context(open_node(settings("n2", dial_only=True, **joining)))
        for starts in (1, 2):
            async with agent(handler, **joining):
                await until(lambda starts=starts: len(events_of("n2")) >= starts, WAIT_S)
    assert [line.partition(":")[0] for line in events_of("n2")] == ["member-join", "member-join"]
