"""A join right after the start of a node."""

from pathlib import Path

import pytest
import trio

from shoal import Config, open_node

pytestmark = pytest.mark.end_to_end


async def test_node_can_dial_immediately_after_start(tmp_path: Path, closed_address: str) -> None:
    async with open_node(Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")) as node:
        assert node.streams.nursery is not None
        with trio.fail_after(10.0):
            (attempt,) = await node.join([closed_address])
        assert "refused" in attempt.reason
