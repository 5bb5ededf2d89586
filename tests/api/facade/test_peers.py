"""Peers in the HTTP API: rejected statements, and the version of the list."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from shoal.api.facade.peers import Peers
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import MemberId, format_ulid

SOMEBODY = MemberId(b"\1\x8b" + b"\5" * 14)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a single node."""
    async with bring_up(Config.local(name="n1", data_dir=tmp_path, bind="127.0.0.1:0")) as node:
        yield node


async def test_older_revocation_is_rejected(node: Node) -> None:
    """Applying the current revocation again succeeds."""
    peers = Peers(node)
    older = await node.revoker.revoke(SOMEBODY, revoked=False)
    held = await node.revoker.revoke(SOMEBODY, revoked=True)
    with pytest.raises(InvalidRequest, match=f"older than the stored record for {format_ulid(SOMEBODY)}"):
        await peers.apply_statement(older.raw)
    assert (await peers.apply_statement(held.raw)).version == held.version
    assert node._state.store.load_revocations() == [held.raw]


async def test_list_version_changes_with_display_names(node: Node) -> None:
    peers: Peers = Peers(node)
    seen = [peers.version]
    for id, name in ((node.local.id, "Own"), (SOMEBODY, "Note"), (SOMEBODY, "")):
        await node.peer_names.change(id, name)
        peers.list()
        assert peers.version == peers.version
        seen.append(peers.version)
    assert len(set(seen)) == 4
