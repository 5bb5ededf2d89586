"""The parts of `--discover` that need no multicast. tests/end_to_end/discovery/test_mdns.py runs it in namespaces."""

import sys
import tomllib
from importlib.metadata import version

import pytest
from packaging.requirements import Requirement

from shoal.agent.dry_run import check_start
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.protocol.error import InvalidRequest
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
