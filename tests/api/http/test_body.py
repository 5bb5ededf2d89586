"""Request bodies from files that were saved on Windows."""

import pytest

from tests.api.http_client import ADMIN, fetch_consul
from tests.api.memory_node import MemoryNode

BODIES = {
    "/v1/cluster/tags": '{"set": {"city": "Zürich"}}',
    "/v1/agent/service/register": '{"Name": "web", "Tags": ["Zürich"]}',
    "/v1/cluster/license": "renewal",
}


@pytest.mark.parametrize("path", BODIES)
async def test_byte_order_mark_is_ignored(path):
    views = MemoryNode(), MemoryNode()
    plain = await fetch_consul(views[0], "PUT", path, headers=ADMIN, body=BODIES[path].encode())
    marked = await fetch_consul(views[1], "PUT", path, headers=ADMIN, body=BODIES[path].encode("utf-8-sig"))
    assert (marked.status, marked.body) == (plain.status, plain.body)
    assert views[1].services.services() == views[0].services.services()


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
@pytest.mark.parametrize("path", BODIES)
async def test_utf_16_is_rejected(path, encoding):
    answer = await fetch_consul(MemoryNode(), "PUT", path, headers=ADMIN, body=BODIES[path].encode(encoding))
    assert answer.status == 400
