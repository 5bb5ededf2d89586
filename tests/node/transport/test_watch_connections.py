"""Watch connections between real nodes on loopback."""

import multiprocessing
import os
import signal
import socket
import struct
import time
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from shoal import Config, Status, blocking, open_node
from shoal.agent.reload import Reloader
from shoal.node.process.program import run_program
from shoal.node.process.systemd import Notifier
from shoal.node.services.checks.script import Tail, read_tail
from shoal.node.storage.key_file import write_key_file
from shoal.node.transport import tcp
from shoal.protocol.swim.effects import StreamClose
from tests.shoal.embedding.forking import open_files
from tests.support.polling import until, wait_until

SOON_S = 30.0


@pytest.fixture
def config(tmp_path):
    """Return a function that configures a node. Without a grace period, a wrong conclusion is a failure at once."""
    write_key_file(key_file := tmp_path / "cluster.key")

    def make(name, *join):
        return Config.local(
            name=name, bind="127.0.0.1:0", data_dir=tmp_path / name, key_file=key_file, join=join, restart_grace=0
        )

    return make


def watches(node):
    """Return the node's open watch connections, incoming and outgoing."""
    return {one for one in node.streams._connections.values() if one.is_watch and one.established}


def events(node, other):
    """Return what a node has recorded about another since it joined."""
    return [one.event for one in node.membership.get(other.local.id).evidence if one.event != "member-join"]


@asynccontextmanager
async def open_peer(config, name, *others):
    """Start a node that joins the others, and wait until it watches them all and they watch it."""
    async with open_node(config(name, str(others[0].address))) as node:
        await until(lambda: all(len(watches(one)) == 2 * len(others) for one in (node, *others)), SOON_S)
        yield node


@pytest.mark.slow
async def test_watch_outlives_the_limits_of_other_streams(config, mock_clock):
    mock_clock.rate = 1
    async with open_node(config("a")) as a, open_peer(config, "b", a) as b:
        before = watches(a), watches(b)
        mock_clock.jump(2 * tcp.STREAM_LONGEST_S)
        await trio.sleep(0.1)
        assert (watches(a), watches(b)) == before


@pytest.mark.slow
async def test_only_the_dialing_side_sends_keepalives(config):
    async with open_node(config("a")) as a, open_peer(config, "b", a) as b:
        incoming = a.streams._connections[a.engine.watches.watchers[b.local.id]]
        for one in watches(a):
            assert bool(one._stream.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)) == (one is not incoming)


@pytest.mark.slow
async def test_watches_leave_the_only_slot_to_a_join(config, monkeypatch):
    async with open_node(config("a")) as a, open_peer(config, "b", a) as b:
        monkeypatch.setattr(a.streams._slots, "_proven_max", 1)
        before = watches(a)
        await until(lambda: not a.streams._slots, SOON_S)
        async with open_peer(config, "c", a, b):
            assert before < watches(a)


@pytest.mark.slow
async def test_watch_opens_while_other_streams_are_rejected_as_busy(config, monkeypatch):
    """The watch does not compete for a slot, so it cannot evict a join or a sync."""
    competing = []

    def reject(stream, peer):
        competing.append(stream)
        return stream

    async with open_node(config("a")) as a, open_node(config("b")) as b:
        monkeypatch.setattr(a.streams._slots, "prove", reject)
        await a.join([str(b.address)])
        await until(lambda: a.engine.watches.watchers, SOON_S)
        assert (await b.join([str(a.address)], 0.5))[0].peer is None
        assert competing
        assert a.engine.watches.watchers[b.local.id] not in competing


async def reset(node, number):
    stream = node.streams._connections[number]._stream
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    await stream.aclose()


async def close(node, number):
    node.driver.perform([StreamClose(number)])


async def send_data(node, number):
    await node.streams._connections[number]._stream.send_all(b"?")


@pytest.mark.slow
@pytest.mark.parametrize(
    "end", [reset, pytest.param(close, marks=pytest.mark.long), pytest.param(send_data, marks=pytest.mark.long)]
)
async def test_lost_watch_accuses_nobody_and_is_reopened(config, end):
    async with open_node(config("a")) as a, open_peer(config, "b", a) as b:
        opened_at = a.engine.watches.watched[b.local.id]
        await end(b, b.engine.watches.watchers[a.local.id])
        await until(lambda: a.engine.watches.watched.get(b.local.id, opened_at) > opened_at, SOON_S)
        assert (events(a, b), events(b, a)) == (["watch-closed"], [])


@pytest.mark.slow
async def test_reload_keeps_the_watches(config):
    async with open_node(config("a")) as a, open_peer(config, "b", a) as b:
        before = watches(a), watches(b)
        await Reloader(a, config("a"), lambda: config("a").replace(tags={"rack": "2"}), Notifier()).reload()
        await until(lambda: ("rack", "2") in b.membership.get(a.local.id).record.tags, SOON_S)
        assert (watches(a), watches(b)) == before


@pytest.mark.slow
async def test_leave_causes_no_suspicion(config):
    async with open_node(config("a")) as a, open_peer(config, "b", a) as b:
        async with open_peer(config, "c", a, b) as c:
            await c.leave()
        await until(lambda: len(watches(a)) == len(watches(b)) == 2, SOON_S)
        assert events(a, c) == events(b, c) == ["member-leave"]


@pytest.mark.slow
async def test_shutdown_closes_the_watches_on_both_sides(config):
    async with open_node(config("a")) as a:
        before = open_files()
        async with open_peer(config, "b", a) as b:
            pass
        await until(lambda: a.members(Status.FAILED), SOON_S)
        assert events(a, b)[0] == "watch-closed"
        assert not b.streams._connections
        await until(lambda: not a.streams.nursery.child_tasks and open_files().items() <= before.items(), SOON_S)


def fork(pid_file):
    if os.fork() == 0:
        pid_file.write_text(f"{os.getpid()}\n")
        time.sleep(2 * SOON_S)
        os._exit(0)


def run_script(pid_file):
    """Run a program as script checks and event handlers do."""
    script = f'echo $$ > "$0"; exec sleep {2 * SOON_S:.0f}'
    trio.run(run_program, ["sh", "-c", script, str(pid_file)], 2 * SOON_S, lambda output: read_tail(Tail(), output))


@pytest.mark.end_to_end
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("start_child", [fork, run_script])
def test_surviving_child_does_not_keep_a_watch_open(config, tmp_path, start_child):
    (pid_file := tmp_path / "pid").touch()

    def run_parent(seed):
        with blocking.Cluster(config("b", seed)) as cluster:
            wait_until("both watches are open", lambda: len(cluster.read(watches)) == 2, SOON_S)
            start_child(pid_file)
            time.sleep(SOON_S)

    with blocking.Cluster(config("a")) as a:
        parent = multiprocessing.get_context("fork").Process(target=run_parent, args=[a.local.address])
        parent.start()
        try:
            wait_until("the child runs", lambda: pid_file.read_text() and len(a.read(watches)) == 2, SOON_S)
            parent.kill()
            wait_until("the parent has failed", lambda: a.members(Status.FAILED), SOON_S)
            (failed,) = a.read(lambda node: node.members(Status.FAILED))
            assert "watch-closed" in [one.event for one in failed.evidence]
            os.kill(int(pid_file.read_text()), 0)  # the child is still running
        finally:
            parent.kill()
            with suppress(ValueError, ProcessLookupError):
                os.kill(int(pid_file.read_text()), signal.SIGKILL)
            parent.join()
