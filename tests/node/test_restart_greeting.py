"""A restarted node greets its peers only when it can answer their probes."""

from pathlib import Path

import pytest

from shoal.node.config.config import Config
from shoal.node.services.registry import ServiceRegistry
from shoal.node.startup import bring_up
from shoal.node.transport.udp import DatagramSocket


@pytest.mark.slow
async def test_restart_signs_its_facts_before_it_greets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A greeting ends the stop grace period, and signing a full catalog takes longer than a probe waits."""
    steps: list[str] = []
    publish_all = ServiceRegistry.publish_all

    def publish(registry: ServiceRegistry) -> None:
        publish_all(registry)
        steps.append("signed")

    key_file = tmp_path / "a" / "cluster.key"
    async with bring_up(Config.local(name="a", data_dir=tmp_path / "a", bind="127.0.0.1:0")) as peer:
        config = Config.local(name="b", data_dir=tmp_path / "b", bind="127.0.0.1:0", key_file=key_file)
        async with bring_up(config) as node:
            (attempt,) = await node.join([str(peer.engine.local.profile.address)])
            assert attempt.joined
    monkeypatch.setattr(ServiceRegistry, "publish_all", publish)
    monkeypatch.setattr(DatagramSocket, "send", lambda *_: steps.append("sent"))
    async with bring_up(config):
        assert steps[:2] == ["signed", "sent"]
