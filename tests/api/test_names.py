"""A name that registration accepts can be shown and deregistered again, in every dialect."""

import json
from urllib.parse import quote

import pytest

from tests.api.http_client import fetch_app, make_app, make_consul_app
from tests.api.memory_node import MemoryNode
from tests.support.effort import long_except

NAMES = [
    *("/web", "a\nb", "maintenance", "deregister/other", "../a", "register", "deregister", "maintenance/x"),
    *("/", "//", "web/", "a//b", "./a", "a/..", "...", "\n", "web\n", " ", "%2F", "%", "\ufffd", "\U0001f41f", "-w"),
    "".join(map(chr, range(255))),
]


async def assert_round_trip(name: str, written: str) -> None:
    view = MemoryNode()
    consul, nomad = make_consul_app(view), make_app(view)

    async def request(app, method, path, body=None):
        answer = await fetch_app(app, method, path, body=json.dumps(body).encode() if body else b"")
        assert answer.status == 200, (path, answer.text)
        return answer.body and answer.json

    await request(consul, "PUT", "/v1/agent/service/register", {"Name": "other"})
    await request(consul, "PUT", "/v1/agent/service/register", {"Name": name, "Check": {"CheckID": name, "TTL": "9s"}})
    await request(consul, "PUT", f"/v1/agent/check/pass/{written}")
    assert (await request(consul, "GET", f"/v1/agent/service/{written}"))["ID"] == name
    for path in ("catalog/service", "health/service", "health/checks", "agent/health/service/name"):
        assert len(await request(consul, "GET", f"/v1/{path}/{written}")) == 1
    assert [one["ServiceName"] for one in await request(nomad, "GET", f"/v1/service/{written}")] == [name]
    for app in (consul, nomad):
        assert [one["id"] for one in (await request(app, "GET", f"/v1/cluster/services/{written}"))["instances"]] == [
            name
        ]
    await request(consul, "PUT", f"/v1/agent/check/deregister/{written}")
    assert name not in view.catalog.local_checks()
    await request(consul, "PUT", f"/v1/agent/service/deregister/{written}")
    assert (name in view.services.services(), "other" in view.services.services()) == (False, True)


@pytest.mark.parametrize("name", long_except(NAMES, *NAMES[:4]), ids=lambda name: ascii(name[:20]))
async def test_escaped_name_is_shown_and_deregistered(name: str) -> None:
    await assert_round_trip(name, quote(name, safe=""))


@pytest.mark.parametrize("name", long_except(["/web", "/", "//a", "./a", "../a", "a/../b"], "/web"))
async def test_name_with_unescaped_slashes_is_shown_and_deregistered(name: str) -> None:
    """Consul's own client does not escape slashes."""
    await assert_round_trip(name, name)


async def test_name_that_no_url_can_end_with_is_rejected() -> None:
    app = make_consul_app(MemoryNode())
    for name in (".", ".."):
        for route, body in (
            ("agent/service", {"Name": name, "ID": "a"}),
            ("agent/service", {"Name": "a", "ID": name}),
            ("agent/service", {"Name": "a", "Check": {"CheckID": name, "TTL": "9s"}}),
            ("agent/check", {"Name": name, "TTL": "9s"}),
            ("catalog", {"Node": name, "Address": "10.0.0.1"}),
            ("catalog", {"Node": "db", "Address": "10.0.0.1", "Service": {"Service": name}}),
        ):
            assert (await fetch_app(app, "PUT", f"/v1/{route}/register", body=json.dumps(body).encode())).status == 400
