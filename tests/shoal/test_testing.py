"""`shoal.testing` on threads, asyncio and Trio."""

import asyncio
import re
import tempfile
import threading

import pytest
import trio

import shoal
from shoal import Status, testing
from tests.support import ROOT

pytestmark = pytest.mark.end_to_end

EXAMPLES = re.findall(r"```python\n(.*?)```", (ROOT / "docs/testing.md").read_text(), re.DOTALL)


@pytest.fixture(autouse=True)
def _nothing_is_left_behind(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    before = set(threading.enumerate())
    yield
    assert [*tmp_path.iterdir()] == []
    assert [thread for thread in set(threading.enumerate()) - before if thread.name.startswith("shoal n")] == []


def statuses(node):
    return {member.name: member.status for member in node.members()}


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: re.search(r"def test_(\w+)", example)[1])
def test_documented_example_passes(example):
    exec(example, names := {})
    (test,) = (value for name, value in names.items() if name.startswith("test_"))
    test()


def test_crashed_seed_fails_and_restarts_with_its_identity():
    with testing.cluster(tags={"role": "web"}) as nodes:
        n1, n2, n3 = nodes
        assert [statuses(node) for node in nodes] == [dict.fromkeys(["n1", "n2", "n3"], Status.ALIVE)] * 3
        identity = n1.local.id
        nodes.crash("n1")
        assert statuses(n2)["n1"] is statuses(n3)["n1"] is Status.FAILED
        n3.leave()
        assert nodes.alive == [n2]
        assert nodes.add(name="n1") is nodes[0] is nodes["n1"]
        member = n2.member("n1")
        assert (member.id, member.status, member.tags) == (identity, Status.ALIVE, {"role": "web"})


@pytest.mark.smoke
def test_whole_cluster_can_restart():
    with testing.cluster() as nodes:
        for node in nodes:
            node.close()
        for node in nodes:
            nodes.add(name=node.config.name)
        assert [len(node.members(Status.ALIVE)) for node in nodes] == [3] * 3


@pytest.mark.parametrize(
    ("open_cluster", "run"),
    [(testing.aio_cluster, lambda main: asyncio.run(main())), (testing.trio_cluster, trio.run)],
    ids=["asyncio", "trio"],
)
def test_async_cluster_crashes_restarts_and_propagates_errors(open_cluster, run):
    async def main():
        async with open_cluster() as nodes:
            await nodes.crash("n1")
            assert statuses(nodes[1])["n1"] is Status.FAILED
            await nodes.add(name="n1")
            assert statuses(nodes[1])["n1"] is Status.ALIVE
            with pytest.raises(shoal.StoreError):
                await nodes.add(data_dir=nodes[1].config.data_dir)
            with pytest.raises(TimeoutError):
                await nodes.wait_until(lambda: nodes[1].instances("none"), 0)
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        run(main)


async def test_canceled_cluster_cleans_up():
    with trio.CancelScope() as scope:
        async with testing.trio_cluster(1):
            scope.cancel()
            await trio.sleep_forever()
    assert scope.cancelled_caught


@pytest.mark.parametrize(("key", "value"), [("size", -1), ("size", 21), ("size", "3"), ("name", "a"), ("nonsense", 1)])
def test_invalid_argument_is_named(key, value):
    with pytest.raises((shoal.InvalidRequest, shoal.ConfigError), match=key), testing.cluster(**{key: value}):
        pass


def test_misuse_is_explained(monkeypatch):
    with testing.cluster(1) as nodes:
        with pytest.raises(shoal.InvalidRequest, match="already running"):
            nodes.add(name="n1")
        with pytest.raises(KeyError, match="n1"):
            nodes.crash("n9")
        with pytest.raises(TimeoutError):
            nodes.wait_until(lambda: False, 0)
        monkeypatch.setattr(testing.clusters, "TIMEOUT_S", 0)
        with pytest.raises(TimeoutError, match="n1 does not list n2 as alive"):
            nodes.add(join=[])
        nodes[0].close()
        with pytest.raises(shoal.InvalidRequest, match="live node"):
            nodes.crash("n1")
    with pytest.raises(shoal.NodeEnded):
        nodes.add()
