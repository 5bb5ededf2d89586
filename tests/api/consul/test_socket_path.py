"""Services that listen on a Unix socket."""

from functools import reduce
from operator import getitem
from urllib.parse import quote

import pytest

from tests.api.consul.agent.paths import REGISTER
from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode

PATH = "/run/web.sock"
CATALOG_ROUTES = [
    ("/v1/catalog/service/web", (0,), "ServiceSocketPath"),
    ("/v1/catalog/node/{node}", ("Services", "web"), "SocketPath"),
    ("/v1/health/service/web", (0, "Service"), "SocketPath"),
]
AGENT_ROUTES = [
    ("/v1/agent/services", ("web",), "SocketPath"),
    ("/v1/agent/service/web", (), "SocketPath"),
    ("/v1/agent/health/service/id/web", ("Service",), "SocketPath"),
]


async def read(view, route, *steps):
    return reduce(getitem, steps, (await fetch_consul(view, "GET", route)).json)


@pytest.mark.parametrize(("route", "steps", "key"), AGENT_ROUTES + CATALOG_ROUTES)
async def test_path_is_shown_until_it_is_removed(route, steps, key, caplog):
    view, route = MemoryNode(), route.format(node="n1")
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "SocketPath": PATH})
    assert await read(view, route, *steps, key) == PATH
    assert not caplog.messages
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web"})
    assert key not in await read(view, route, *steps)


@pytest.mark.parametrize(("route", "steps", "key"), CATALOG_ROUTES)
async def test_external_service_keeps_its_path(route, steps, key):
    view = MemoryNode()
    body = {"Node": "outside", "Address": "10.0.0.9", "Service": {"Service": "web", "SocketPath": PATH}}
    await fetch_consul(view, "PUT", "/v1/catalog/register", body)
    assert await read(view, route.format(node="outside"), *steps, key) == PATH


async def test_path_changes_the_content_hash():
    view, hashes = MemoryNode(), set()
    for path in ("", PATH, "/run/other.sock"):
        await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "SocketPath": path})
        hashes.add(await read(view, "/v1/agent/service/web", "ContentHash"))
    assert len(hashes) == 3


@pytest.mark.parametrize(("test", "id"), [(f'== "{PATH}"', "unix"), ('== ""', "tcp"), ('!= ""', "unix")])
async def test_filter_by_path(test, id):
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "ID": "unix", "SocketPath": PATH})
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "ID": "tcp", "Port": 80})
    assert list(await read(view, f"/v1/agent/services?filter=SocketPath{quote(test)}")) == [id]
    found = await read(view, f"/v1/catalog/service/web?filter=ServiceSocketPath{quote(test)}")
    assert [one["ServiceID"] for one in found] == [id]
