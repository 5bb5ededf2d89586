"""Nodes in programs that fork, and in the worker processes of pools."""

import multiprocessing.util
import signal
import socket
import sqlite3
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest
import trio

import shoal
from shoal import blocking, kinship
from shoal.node.storage.key_file import write_key_file
from tests.shoal.embedding.forking import FORK, SOON_S, child, open_files
from tests.support import programs
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")]


@pytest.fixture
def config(tmp_path, monkeypatch):
    """Return a node's configuration. Temporary nodes keep their files in tmp_path."""
    multiprocessing.util.get_temp_dir()  # it is created once per process, so it must not be in tmp_path
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    write_key_file(tmp_path / "cluster.key")
    return shoal.Config.local(name="a", bind="127.0.0.1:0", key_file=tmp_path / "cluster.key", data_dir=tmp_path / "a")


def test_node_restarts_on_its_port_while_a_pool_is_alive(config):
    """The workers of a pool keep neither the directory lock nor the ports."""
    with blocking.Cluster(config) as first, FORK.Pool(2):
        config = config.replace(bind=first.local.address)
        first.close()
        with blocking.Cluster(config) as second:
            assert second.local.address == str(config.bind)


async def test_trio_node_restarts_while_a_child_is_alive(config):
    """The same holds for `open_node`."""
    with ExitStack() as stack:
        async with shoal.open_node(config) as node:
            config = config.replace(bind=node.address)
            stack.enter_context(child())
        async with shoal.open_node(config) as node:
            assert node.address == config.bind


def test_child_holds_no_descriptor_of_the_node(config):
    """Sockets, streams, the lock, the database and the event loop are all dropped, and the parent's stay usable."""
    before = open_files()
    with blocking.Cluster(config) as cluster, socket.create_connection(cluster.read(lambda node: node.address)) as peer:
        wait_until("a stream is open", lambda: cluster.read(lambda node: len(node.streams._connections)), SOON_S)
        of_node = {item for item in open_files().items() if item[0] != peer.fileno()} - before.items()
        assert len(of_node) >= 9

        def check():
            assert not of_node & open_files().items()

        with child(check):
            pass
        assert cluster.set_tags({"after": "fork"}) == {"after": "fork"}


def test_child_can_take_over_the_data_directory(config):
    """SQLite keeps no stale state in the child, which sees what the parent wrote after the fork."""

    def take_over():
        with blocking.Cluster(config) as own:
            assert own.set_tags({"c": "3"}) == {"a": "1", "b": "2", "c": "3"}

    with blocking.Cluster(config) as cluster:
        cluster.set_tags({"a": "1"})
        with child(take_over):
            cluster.set_tags({"b": "2"})
            cluster.close()
    with closing(sqlite3.connect(config.data_dir / "state.db")) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


EXITING_CHILD = """
import gc, os, pathlib, sys, trio, shoal, shoal.blocking
config = shoal.Config.local(bind="127.0.0.1:0", data_dir="a")

def fork():
    log = pathlib.Path("a/state.db-wal")
    before = pathlib.Path("a/state.db").read_bytes(), log.read_bytes()  # this drops SQLite's POSIX lock
    if os.fork() == 0:
        files = [open(os.devnull) for _ in range(30)]
        gc.collect()
        [os.fstat(file.fileno()) for file in files]
        sys.exit(7)
    assert os.waitstatus_to_exitcode(os.wait()[1]) == 7
    assert before == (pathlib.Path("a/state.db").read_bytes(), log.read_bytes())
    try:
        shoal.blocking.Cluster(config).start()
    except shoal.StoreError:
        print("locked", flush=True)

async def main():
    async with shoal.open_node(config) as node:
        await node.set_tags({"a": "1"})
        await trio.sleep(0.1)
        fork()
        await node.set_tags({"a": "2"})
        print((await node.join([str(node.address)]))[0].is_self)

if sys.argv[1] == "trio":
    trio.run(main)
else:
    with shoal.blocking.Cluster(config) as cluster:
        cluster.set_tags({"a": "1"})
        fork()
        cluster.set_tags({"a": "2"})
        print(cluster.join([cluster.local.address])[0].is_self)
"""


def run_program(directory, *arguments):
    """Run Python in a directory, and return its output and its errors."""
    done = programs.run(sys.executable, *arguments, cwd=directory, timeout_s=3 * SOON_S)
    return done.stdout, done.stderr


@pytest.mark.parametrize("interface", ["trio", pytest.param("blocking", marks=pytest.mark.long)])
def test_child_that_unwinds_leaves_the_parent_intact(tmp_path, interface):
    """A child that exits through the node's block touches neither the lock, the WAL nor the parent's event loop."""
    output = run_program(tmp_path, "-W", "ignore::DeprecationWarning", "-c", EXITING_CHILD, interface)
    assert output == ("locked\nTrue\n", "")


_running = []


def join_as_worker(directory, seed):
    """Start a temporary node that nothing closes."""
    config = shoal.Config.local(bind="127.0.0.1:0", key_file=directory / "cluster.key", join=[seed])
    _running.append(blocking.Cluster(config, is_temporary=True).start())
    _running[-1].joined()


@pytest.mark.parametrize("ending", ["close", "terminate", "terminate while busy"])
@pytest.mark.parametrize("library", ["multiprocessing", pytest.param("billiard", marks=pytest.mark.long)])
def test_pool_worker_leaves_and_removes_its_directory(config, tmp_path, library, ending):
    """However a pool ends, its workers announce a leave, and the cluster key does not stay on disk."""
    with blocking.Cluster(config) as seed:
        pool = pytest.importorskip(library).get_context("fork").Pool(1)
        try:
            pool.apply(join_as_worker, [tmp_path, seed.local.address])
            assert len(list(tmp_path.glob("shoal-*"))) == 1
            if ending == "close":
                pool.close()
                pool.join()
            elif ending == "terminate while busy":
                pool.apply_async(time.sleep, [SOON_S])
                time.sleep(0.1)
        finally:
            pool.terminate()
            pool.join()
        assert not list(tmp_path.glob("shoal-*"))
        wait_until("a worker has left", lambda: seed.members(shoal.Status.LEFT), SOON_S)


@pytest.mark.parametrize(
    ("end", "exit_code"), [(lambda: sys.exit(3), 3), (lambda: signal.raise_signal(signal.SIGTERM), -signal.SIGTERM)]
)
def test_worker_keeps_its_exit_status(config, tmp_path, end, exit_code):
    """The directory of a kinship cluster is removed too."""

    def work():
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        _running.append(kinship.blocking.Cluster(kinship.Config.local(bind="127.0.0.1:0")).start())
        assert list(tmp_path.glob("shoal-*"))
        end()

    process = FORK.Process(target=work)
    process.start()
    process.join(SOON_S)
    assert (process.exitcode, list(tmp_path.glob("shoal-*"))) == (exit_code, [])


def test_worker_keeps_its_own_signal_handler(config):
    """The program's SIGTERM handler stays in place, and a closed node leaves no hook behind."""

    def work():
        for handler in (signal.default_int_handler, signal.SIG_DFL):
            signal.signal(signal.SIGTERM, handler)
            with blocking.Cluster(config):
                assert handler is signal.SIG_DFL or signal.getsignal(signal.SIGTERM) is handler
            assert signal.getsignal(signal.SIGTERM) == handler

    with child(work):
        pass


def test_node_does_not_start_under_monkey_patching(config, monkeypatch):
    """The error names gevent and the alternative. Merely importing gevent is harmless."""
    patched = set()
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched=patched.__contains__))
    blocking.Cluster(config).start().close()
    patched.add("socket")
    for start in (blocking.Cluster(config).start, lambda: trio.run(shoal.open_node(config).__aenter__)):
        with pytest.raises(RuntimeError, match=r"gevent.*shoal\.Client"):
            start()


@pytest.mark.long
@pytest.mark.parametrize(
    "program",
    [
        "patch_all(); from shoal import blocking; blocking.Cluster(config).start()",
        "from shoal import blocking; patch_all(); blocking.Cluster(config).start()",
        "patch_all(); import asyncio, shoal.aio; asyncio.run(shoal.aio.Cluster(config).start())",
        "patch_all(); from shoal import kinship as k; k.blocking.Cluster(k.Config.local(bind='127.0.0.1:0')).start()",
    ],
)
def test_real_gevent_is_detected(tmp_path, program):
    """Patching before or after the import gives the same error."""
    pytest.importorskip("gevent")
    prelude = "from gevent.monkey import patch_all; import shoal; "
    prelude += "config = shoal.Config.local(bind='127.0.0.1:0', data_dir='a')"
    last_line = run_program(tmp_path, "-c", f"{prelude}; {program}")[1].splitlines()[-1]
    assert "gevent" in last_line
    assert "shoal.Client" in last_line
