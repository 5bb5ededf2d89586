"""The parts of `--discover` that need no multicast. tests/end_to_end/discovery/test_mdns.py runs it in namespaces."""

import sys

import pytest

from shoal.agent.dry_run import check_start
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.protocol.error import InvalidRequest


@pytest.fixture
def without_zeroconf(monkeypatch):
    monkeypatch.setitem(sys.modules, "zeroconf", None)
    monkeypatch.delitem(sys.modules, "shoal.node.transport.mdns", raising=False)


def configure(tmp_path, **settings):
    return Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path / "data", **settings)


async def test_missing_extra_is_reported_before_the_start(tmp_path, without_zeroconf):
    config = configure(tmp_path, discover="prod")
    with pytest.raises(InvalidRequest, match="`discover` extra"):
        check_start(config)
    with pytest.raises(InvalidRequest, match="`discover` extra"):
        async with open_node(config):
            pass
    assert not (tmp_path / "data").exists()


async def test_extra_is_not_needed_by_default(tmp_path, without_zeroconf):
    check_start(configure(tmp_path))
    async with open_node(configure(tmp_path)) as node:
        assert node.presence.discovery is None
