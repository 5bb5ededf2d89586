"""The entries of external nodes are published in time slices."""

from pathlib import Path

import pytest

from shoal.api.facade.external import ExternalNodes
from shoal.node.config.config import Config
from shoal.node.startup import bring_up
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.catalog.service import Service
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from tests.node.catalog_feed import external_names
from tests.support.rounds import counting_rounds

SOMEBODY = MemberId(b"\1\x8b" + b"\5" * 14)
CHECKS = 200


@pytest.mark.slow
async def test_deregistration_is_signed_in_time_slices(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node may have thousands of checks."""
    bodies = {ExternalKey("x", Part.CHECK, f"c{n}"): Check(f"c{n}", "c").encode() for n in range(CHECKS)}
    bodies[ExternalKey("x", Part.NODE)] = ExternalNode("x", "host", datacenter="dc1").encode()
    async with bring_up(Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
        outbox = node.external._outbox
        monkeypatch.setattr(node._components.carriers, "_check", lambda _: None)  # it volunteers for nothing
        for key, body in bodies.items():
            node.catalog.apply_fact(SOMEBODY, Fact(b"", SOMEBODY, key.encode(), 1, ExternalEntry(1, body).encode()))
        publish = outbox._publish
        with counting_rounds() as rounds:

            def counted(*fact) -> None:
                rounds.note()
                publish(*fact)

            monkeypatch.setattr(outbox, "_publish", counted)
            assert await ExternalNodes(node).deregister("x")
        assert (rounds.counts.total(), rounds.most) == (CHECKS + 1, 1)
        assert not external_names(node.catalog)


async def test_checks_are_published_before_their_service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Other tasks may read between two entries, and a service without its critical check would appear to pass."""
    keys: list[bytes] = []
    async with bring_up(Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
        monkeypatch.setattr(node.external._outbox, "_publish", lambda key, *_: keys.append(key))
        service, checks = Service("s", "s"), [Check("c", "c", service_id="s")]
        await ExternalNodes(node).register(ExternalNode("x", "host"), service, checks, replace_node=True)
    assert [ExternalKey.decode(key).part for key in keys] == [Part.NODE, Part.CHECK, Part.SERVICE]
