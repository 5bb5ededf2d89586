"""The parts of `--discover` that need no multicast. tests/end_to_end/discovery/test_mdns.py runs it in namespaces."""

import sys
import tomllib
from contextlib import asynccontextmanager
from importlib.metadata import version
from types import SimpleNamespace

import pytest
import trio
from packaging.requirements import Requirement

from shoal.agent.dry_run import check_start
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations.cluster import simulate
from tests.support import ROOT


@pytest.fixture
def without_zeroconf(monkeypatch):
    monkeypatch.setitem(sys.modules, "zeroconf", None)
    monkeypatch.delitem(sys.modules, "shoal.node.transport.mdns", raising=False)


def configure(tmp_path, **settings):
    return Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path / "data", **settings)


async def test_missing_extra_is_reported_before_the_start(tmp_path, without_zeroconf):
    config = configure(tmp_path, discover="prod")
    with pytest.raises(InvalidRequest, match=r"`discover` extra.*container image"):
        check_start(config)
    with pytest.raises(InvalidRequest, match="`discover` extra"):
        async with open_node(config):
            pass
    assert not (tmp_path / "data").exists()


async def test_extra_is_not_needed_by_default(tmp_path, without_zeroconf):
    check_start(configure(tmp_path))
    async with open_node(configure(tmp_path)) as node:
        assert node.presence.discovery is None


def test_extra_allows_only_the_tested_series_of_zeroconf():
    [extra] = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]["discover"]
    allowed, tested = Requirement(extra).specifier, version("zeroconf")
    major, minor, _ = tested.split(".")
    assert tested in allowed
    assert f"{major}.{int(minor) + 1}" not in allowed


@pytest.mark.slow
def test_a_dial_only_member_joins_those_it_hears_and_does_not_announce_itself(monkeypatch):
    announced = {}

    @asynccontextmanager
    async def open_mdns(host, name, instance, address, on_change):
        yield SimpleNamespace(
            announce=lambda is_alone: announced.update({address: is_alone}),
            peers=lambda: {one: is_alone for one, is_alone in announced.items() if one != address},
            run_queries=trio.sleep_forever,
        )

    async def main(cluster):
        server = await cluster.add(discover="prod")
        await trio.sleep(5)
        await cluster.add(join=[], discover="prod", dial_only=True)
        await cluster.converge()
        assert list(announced) == [server.node.address]

    monkeypatch.setattr("shoal.node.cluster.discovery.open_mdns", open_mdns)
    monkeypatch.setattr("shoal.node.cluster.discovery.interface_index", lambda host: 1)
    simulate(main)
