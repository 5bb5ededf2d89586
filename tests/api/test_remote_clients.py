"""With --acl, a client on another machine learns nothing about the cluster without a token."""

import pytest
import trio

from shoal.api.facade.facade import Health
from shoal.api.facade.tokens import Scope
from tests.api.http_client import RawClient, fetch_app, make_app, make_consul_app, seen_from, serving
from tests.api.memory_node import MemoryNode, token_of, token_without
from tests.api.observe import count_calls
from tests.api.route_table import APPS, OPEN, concrete
from tests.support.needs import needs_loopback_range

REMOTE = "192.0.2.1"
JOIN = "/v1/agent/join?address=127.0.0.1:4648"
LISTS = [
    (make_app, "/v1/status/peers"),
    (make_app, "/v1/regions"),
    (make_consul_app, "/v1/status/peers"),
    (make_consul_app, "/v1/catalog/datacenters"),
    (make_consul_app, "/v1/query/web/explain"),
]


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


ANY_TOKEN = bearer(token_of(Scope.SERVICE_WRITE))


@pytest.mark.parametrize(("make", "path"), LISTS)
async def test_list_needs_a_token_only_from_another_machine(make, path):
    view = MemoryNode()
    app = make(view, acl=True)
    remote = seen_from(REMOTE, app)
    expected = await fetch_app(app, "GET", path)
    assert expected.status == 200
    for one, headers in ((remote, None), (remote, bearer("unknown")), (app, {"X-Forwarded-For": REMOTE})):
        assert (await fetch_app(one, "GET", path, headers)).status == 403
    for one, headers in ((remote, ANY_TOKEN), (app, bearer("unknown")), (seen_from(REMOTE, make(view)), None)):
        assert await fetch_app(one, "GET", path, headers) == expected


async def test_join_from_another_machine_needs_its_scope():
    view = MemoryNode()
    joins = count_calls(view.cluster, "join")
    app = make_app(view, acl=True)
    remote = seen_from(REMOTE, app)
    for headers in (None, bearer(token_without(Scope.AGENT_WRITE))):
        assert (await fetch_app(remote, "PUT", JOIN, headers)).status == 403
    assert not joins
    writer = bearer(token_of(Scope.AGENT_WRITE))
    for one, headers in ((remote, writer), (app, None), (seen_from(REMOTE, make_app(view)), None)):
        assert (await fetch_app(one, "PUT", JOIN, headers)).status == 200


@pytest.mark.parametrize("make", [make_app, make_consul_app])
async def test_leader_still_works_as_a_probe_and_names_no_other_member(make):
    view = MemoryNode(2)
    view.change_member(2, region="eu", datacenter="eu")
    own = str(view.members.local().address)
    remote = seen_from(REMOTE, make(view, acl=True))
    path = "/v1/status/leader?region=eu&dc=eu"
    assert (await fetch_app(remote, "GET", path)).json == own
    assert (await fetch_app(remote, "GET", path, ANY_TOKEN)).json not in ("", own)


@pytest.mark.parametrize("is_ready", [True, False])
@pytest.mark.parametrize("path", ["/readyz", "/v1/agent/health"])
async def test_probe_keeps_its_status_and_hides_its_reasons(path, is_ready):
    view = MemoryNode()
    reason = "10.1.2.3:7946: connection refused"
    view.health = lambda: Health(is_ready, "" if is_ready else reason, (reason,))
    app = make_app(view, acl=True)
    local = await fetch_app(app, "GET", path)
    assert reason in local.text
    assert await fetch_app(seen_from(REMOTE, app), "GET", path, ANY_TOKEN) == local
    hidden = await fetch_app(seen_from(REMOTE, app), "GET", path)
    assert hidden.status == local.status
    assert "10.1.2.3" not in hidden.text


@pytest.mark.parametrize("name", APPS)
async def test_no_open_route_names_another_member(name, autojump_clock):
    view = MemoryNode()
    make, routes = APPS[name]
    remote = seen_from(REMOTE, make(view, True))
    listed = (await fetch_app(make(view, False), "GET", "/v1/status/peers")).json
    others = set(listed) - {str(view.members.local().address)}
    assert others
    for rule, methods in routes.items():
        if methods.get("GET", Scope.ADMIN) is OPEN:
            text = (await fetch_app(remote, "GET", concrete(rule, "web"))).text
            assert not any(address in text for address in others), rule


@needs_loopback_range
async def test_local_request_is_not_replayed_to_another_machine():
    app = make_app(MemoryNode(), acl=True)

    async def with_second_address_as_remote(scope, receive, send):
        if scope["client"][0] == "127.0.0.2":
            scope["client"] = (REMOTE, 1)
        await app(scope, receive, send)

    statuses = []
    async with serving(with_second_address_as_remote) as address:
        for source in ("127.0.0.1", "127.0.0.2") * 2:
            async with await trio.open_tcp_stream(*address, local_address=source) as stream:
                client = RawClient(stream)
                await client.send(b"GET /v1/status/peers HTTP/1.1\r\nHost: localhost\r\n\r\n")
                statuses.append((await client.read_answer()).status)
    assert statuses == [200, 403, 200, 403]
