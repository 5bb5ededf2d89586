"""Embedded nodes in asyncio and threaded programs: reads, calls, watches and isolation."""

import asyncio
import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import shoal
from shoal import aio, blocking, testing
from shoal.embedding.change import HELD_MAX, Lost, MemberChange, Subscription
from shoal.embedding.member import Member
from shoal.ring import Ring
from tests.shoal.embedding.harness import SOON_S, run
from tests.support import programs
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

PAUSED_S = 4.0
"""Longer than the suspicion timeout of a two-node cluster with the local profile."""


@pytest.fixture
def nodes():
    with testing.cluster(0, restart_grace="2s") as empty:  # 0 would ignore restart announcements
        yield empty


@pytest.fixture
def seed(nodes):
    return nodes.add(name="seed")


def test_close_for_restart_announces_instead_of_leaving(nodes, seed: blocking.Cluster) -> None:
    async def restarting(node) -> list[str]:
        return [node.membership.get(id).name for id in node.membership.restarting]

    async def main() -> None:
        async with aio.Cluster(nodes.config(name="a", join=[])) as cluster:
            await cluster.join([str(seed.local.address)])
            await cluster.close_for_restart(60)

    run(main)
    with blocking.Cluster(nodes.config(name="b", join=[], stop_grace="1m")) as cluster:
        cluster.join([str(seed.local.address)])
        with pytest.raises(shoal.InvalidRequest, match="0 to 600"):
            cluster.close_for_restart(601)
        cluster.close_for_restart()
    assert sorted(seed.ask(restarting)) == ["a", "b"]


@pytest.mark.smoke
def test_asyncio_interface_end_to_end(seed: blocking.Cluster, nodes) -> None:
    """A program on asyncio joins, reads members, changes tags, offers a service, follows the changes, and leaves."""

    async def main() -> None:
        async with aio.Cluster(nodes.config(name="a")) as cluster:
            await cluster.joined()
            assert {member.name for member in cluster.members(shoal.Status.ALIVE)} == {"seed", "a"}
            changes = cluster.watch()
            assert await cluster.set_tags({"role": "web"}) == {"role": "web"}
            change = await anext(changes)
            assert isinstance(change, MemberChange)
            assert change.kind is shoal.ChangeKind.UPDATE
            assert change.old is not None
            assert (dict(change.old.tags), dict(change.member.tags)) == ({}, {"role": "web"})
            await cluster.register("web", 80, checks=[shoal.CheckDefinition(ttl_s=60.0)])
            (instance,) = await cluster.instances("web")
            assert (instance.address, instance.status) == ("127.0.0.1:80", shoal.CheckStatus.CRITICAL)
            wait_until("the service is listed", lambda: seed.instances("web"), SOON_S)
            assert await cluster.deregister("web")
            assert await cluster.instances("web") == []
            assert await cluster.ask(lambda node: node.set_tags({}, ["role"])) == {}

    run(main)
    wait_until("a has left", lambda: [member.name for member in seed.members(shoal.Status.LEFT)] == ["a"], SOON_S)


def test_blocked_application_loop_causes_no_suspicion(seed: blocking.Cluster, nodes) -> None:
    changes = seed.watch(timeout=SOON_S)

    async def main() -> None:
        async with aio.Cluster(nodes.config(name="a")) as cluster:
            await cluster.joined()
            time.sleep(PAUSED_S)

    run(main)
    seen = []
    for change in changes:
        assert isinstance(change, MemberChange)
        seen.append(change.kind)
        if change.kind is shoal.ChangeKind.LEAVE:
            break
    assert seen == [shoal.ChangeKind.JOIN, shoal.ChangeKind.LEAVE]


def test_workers_get_separate_temporary_directories(seed: blocking.Cluster, nodes) -> None:
    config = nodes.config(name="worker")
    with blocking.Cluster(config, is_temporary=True) as one, blocking.Cluster(config, is_temporary=True) as other:
        one.joined()
        other.joined()
        wait_until("all three are alive", lambda: len(seed.members(shoal.Status.ALIVE)) == 3, SOON_S)
        assert one.local.id != other.local.id
    assert not config.data_dir.exists()


def test_joined_reports_unreachable_seeds_and_returns_immediately_without_seeds(nodes, closed_address: str) -> None:
    with blocking.Cluster(nodes.config(name="first")) as first:
        first.joined(timeout=0.0)
    alone = blocking.Cluster(nodes.config(name="a", join=[closed_address]))
    with alone, pytest.raises(TimeoutError, match=closed_address):
        alone.joined(timeout=0.5)


def test_node_errors_propagate_to_the_caller(nodes, seed: blocking.Cluster) -> None:
    with pytest.raises(shoal.InvalidRequest, match="--region"):
        seed.set_tags({"region": "x"})
    with pytest.raises(shoal.StoreError, match="in use"):
        blocking.Cluster(nodes.config(name="seed")).start()
    assert [member.name for member in seed.members()] == ["seed"]


@pytest.mark.parametrize("call", [aio.Cluster.members, blocking.Cluster.members])
def test_cluster_raises_before_start_and_after_close(nodes, call: Callable[[Any], object]) -> None:
    cluster = blocking.Cluster(nodes.config(name="a"))
    with pytest.raises(shoal.NodeEnded, match="not started"):
        call(cluster)
    cluster.start()
    cluster.close()
    cluster.close()
    with pytest.raises(shoal.NodeEnded, match="closed"):
        call(cluster)
    with pytest.raises(RuntimeError, match="another one"):
        cluster.start()


def test_forked_child_cannot_use_or_stop_the_cluster(seed: blocking.Cluster) -> None:
    reading, writing = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            seed.members()
        except shoal.NodeEnded as refused:
            os.write(writing, str(refused).encode())
        seed.close()
        os._exit(0)
    os.waitpid(pid, 0)
    assert b"after the fork" in os.read(reading, 1_000)
    assert seed.local.name == "seed"


def test_cancellation_propagates_to_the_node(seed: blocking.Cluster) -> None:
    begun, ended = threading.Event(), threading.Event()

    async def wait_for_ever(node: shoal.Node) -> None:
        try:
            begun.set()
            await node.ending.wait()
        finally:
            ended.set()

    future = seed._bridge.submit(wait_for_ever)
    assert begun.wait(SOON_S)
    future.cancel()
    assert ended.wait(SOON_S)


def test_pending_call_raises_when_the_cluster_closes(nodes) -> None:
    cluster = blocking.Cluster(nodes.config(name="a")).start()
    future = cluster._bridge.submit(lambda node: node.ending.wait())
    changes = cluster.watch()
    cluster.close()
    with pytest.raises(shoal.NodeEnded):
        future.result(SOON_S)
    assert list(changes) == []


def test_rejoined_node_is_in_its_own_ring(seed: blocking.Cluster, nodes) -> None:
    with blocking.Cluster(nodes.config(name="a")) as cluster:
        cluster.joined()
        cluster.leave()
        assert [member.name for member in cluster.members(shoal.Status.LEFT)] == ["a"]
        cluster.join([seed.local.address])
        assert cluster.local.status is shoal.Status.ALIVE
        wait_until(
            "both rings have two members",
            lambda: len(Ring(seed).members()) == len(Ring(cluster).members()) == 2,
            SOON_S,
        )


def test_ring_of_a_lone_node_reports_its_leave(seed: blocking.Cluster) -> None:
    """No member event accompanies this leave, and yet every key loses its owner."""
    moves, events = Ring(seed).watch(), seed.watch(timeout=0)
    seed.leave()
    timer = threading.Timer(SOON_S, seed.close)  # ends the iterator if nothing is reported
    timer.start()
    move = next(moves)
    timer.cancel()
    assert (len(move.before), len(move.after)) == (1, 0)
    assert next(events) is None


def test_pruned_member_is_reported_as_left(seed: blocking.Cluster, nodes) -> None:
    nodes.crash(nodes.add(name="a"))
    changes = seed.watch(timeout=SOON_S)
    seed.ask(lambda node: node.force_leave("a", prune=True))
    change = next(changes)
    assert isinstance(change, MemberChange)
    assert (change.member.name, change.member.status) == ("a", shoal.Status.LEFT)


def test_canceled_start_stops_the_node(nodes) -> None:
    cluster = aio.Cluster(nodes.config(name="a"))

    async def main() -> None:
        starting = asyncio.create_task(cluster.start())
        await asyncio.sleep(0)
        wait_until(
            "the node has started", cluster._bridge._started.done, SOON_S
        )  # the loop is busy while the node comes up
        starting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await starting

    run(main)
    with pytest.raises(shoal.NodeEnded, match="closed"):
        cluster.members()


def test_exiting_child_keeps_the_parents_temporary_directory(nodes) -> None:
    with blocking.Cluster(nodes.config(name="a"), is_temporary=True) as cluster:
        directory = cluster.read(lambda node: node.config.data_dir)
        child = programs.run(sys.executable, "-c", FORKS, str(nodes.config(name="b").key_file))
        assert child.stdout == "True\n", child.stderr
    assert not directory.exists()


FORKS = """
import os, sys
import shoal
from shoal import blocking

config = shoal.Config.local(name="b", bind="127.0.0.1:0", key_file=sys.argv[1])
with blocking.Cluster(config, is_temporary=True) as cluster:
    directory = cluster.read(lambda node: node.config.data_dir)
    if os.fork() == 0:
        sys.exit()  # with all that is done at the end of a program
    os.wait()
    print(directory.exists())
"""


def test_directory_of_a_killed_process_is_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It contains keys, so the next temporary node removes it, and nothing else."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    code = (
        "import os, shoal; from shoal import blocking; config = shoal.Config.local(bind='127.0.0.1:0')\n"
        "blocking.Cluster(config, is_temporary=True).start(); os.kill(os.getpid(), 9)"
    )
    environ = os.environ | {"TMPDIR": str(tmp_path)}
    programs.run(sys.executable, "-c", code, env=environ)
    (left,) = tmp_path.glob("shoal-*")
    config = shoal.Config.local(bind="127.0.0.1:0")
    with blocking.Cluster(config, is_temporary=True) as running:
        assert left.exists(), "it is too young to tell"
        for directory in tmp_path.glob("shoal-*"):
            os.utime(directory, (0, 0))
        with blocking.Cluster(config, is_temporary=True):
            assert not left.exists()
            assert running.read(lambda node: node.config.data_dir).exists()


def test_call_from_the_node_thread_raises_instead_of_deadlocking(seed: blocking.Cluster) -> None:
    with pytest.raises(RuntimeError, match="own thread"):
        seed.read(lambda node: seed.instances("web"))


def test_join_raises_if_no_address_responds(seed: blocking.Cluster, closed_address: str) -> None:
    with pytest.raises(ConnectionError, match=closed_address):
        seed.join([closed_address])


def test_slow_reader_gets_a_loss_count_and_then_the_newest_events() -> None:
    subscription = Subscription(lambda: None)
    member = Member("id", "a", "", shoal.Status.ALIVE, {}, 0, 0, "", "", 0.0, False)
    for _ in range(HELD_MAX + 7):
        subscription.add(MemberChange(shoal.ChangeKind.UPDATE, member, member))
    assert subscription.take() == Lost(7)
    assert [subscription.take() for _ in range(HELD_MAX + 1)].count(None) == 1
    subscription.add(MemberChange(shoal.ChangeKind.UPDATE, member, member))
    subscription.lose(1)
    assert (subscription.take(), subscription.take()) == (Lost(2), None)


def test_watch_reports_services_and_checks_only_on_request(seed, nodes):
    """A reader that asks for them sees another member's registration; a default reader sees only members."""
    members, services = seed.watch(0.0), seed.watch(SOON_S, kinds=["service"])
    checks = seed.watch(SOON_S, kinds="check")
    with blocking.Cluster(nodes.config(name="other")) as other:
        other.joined()
        other.register("web", 80, checks=[shoal.CheckDefinition(id="up", name="up", ttl_s=60.0)])
        registered = next(services)
        assert (registered.kind, registered.node) == (shoal.ServiceChangeKind.REGISTERED, "other")
        assert registered.service.port == 80
        change = next(change for change in checks if change is None or change.check.id == "up")
        assert (change.previous, change.status) == (None, shoal.CheckStatus.CRITICAL)
        other.deregister("web")
        assert next(services).kind is shoal.ServiceChangeKind.DEREGISTERED
    assert {type(change) for change in iter(members.__next__, None)} == {MemberChange}
    with pytest.raises(shoal.InvalidRequest):
        seed.watch(kinds="nothing")
