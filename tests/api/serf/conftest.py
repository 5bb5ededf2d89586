"""A node whose test fails if a session crashes."""

import pytest

from tests.api.memory_node import MemoryNode


@pytest.fixture
async def node(caplog):
    yield MemoryNode()
    assert [record.exc_info for record in caplog.get_records("call") if record.exc_info] == []
