"""A scope allows no more than it says: declarations, the dashboard's token and the agent's scrape target."""

import json

import pytest

from shoal.agent.offering import offer_metrics
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import NATIVE_WORDING, Access, bearer_token
from shoal.api.http.operation import operation
from shoal.api.http.quart_app import make_blueprint
from shoal.api.http.responses import Response
from shoal.protocol.address import Address
from shoal.protocol.catalog.definition import CheckDefinition
from tests.api.http_client import ADMIN, RawClient, fetch, fetch_app, fetch_consul, make_app, serving
from tests.api.memory_node import MemoryNode, remote_service, token_of, token_without
from tests.api.observe import count_calls

READS = ("node:read", "service:read", "event:read")
INBOX = "/v1/cluster/messages"


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


WRITER = bearer(token_of(Scope.SERVICE_WRITE))
SWEEPER = bearer(token_without(Scope.AGENT_WRITE))
LISTED = {"ID": "shoal-metrics", "Name": "shoal", "Address": "127.0.0.1", "Port": 4646}


@pytest.mark.parametrize("fields", [{}, {"scopes": lambda _: []}])
async def test_handler_that_checks_nothing_is_closed(fields):
    view = MemoryNode(1)
    app, handler = make_app(view), operation(Scope.NODE_READ, **fields)(lambda _: Response(b"secret"))
    access = Access(view, bearer_token, True, NATIVE_WORDING)
    app.register_blueprint(make_blueprint("new", [("/new", ("GET",), handler)], access))
    tokens = ("", token_without(Scope.NODE_READ), token_of(Scope.NODE_READ))
    assert [(await fetch_app(app, "GET", "/new", bearer(token))).status for token in tokens] == [401, 403, 200]


def test_route_table_refuses_what_it_cannot_enforce():
    with pytest.raises(LookupError, match="@operation"):
        make_blueprint("new", [("/new", ("GET",), lambda _: None)])
    with pytest.raises(TypeError, match="/new"):
        make_blueprint("new", [("/new", ("GET",), operation(Scope.ADMIN)(lambda _: None))])


async def test_service_whose_id_reads_like_a_route_needs_the_scope():
    view = MemoryNode(1)
    await view.services.register_service(remote_service("register", "web"))
    stranger = bearer(token_without(Scope.SERVICE_READ))
    assert (await fetch_consul(view, "GET", "/v1/agent/service/register", None, stranger, acl=True)).status == 403


async def sign_in(view):
    app = make_app(view, acl=True)
    code = (await fetch_app(app, "POST", "/v1/cluster/sign-in/codes", ADMIN)).json["code"]
    return (await fetch_app(app, "POST", "/v1/cluster/sign-in", body=json.dumps({"code": code}).encode())).json["token"]


@pytest.mark.parametrize(
    ("stored", "status"),
    [
        (None, 403),
        pytest.param(("page", READS, 28_800), 403, id="as released versions stored it"),
        (("worker", READS, 28_800), 200),
        (("page", READS, None), 200),
        (("page", READS, 3_600), 200),
        (("page", ("event:read",), 28_800), 200),
    ],
)
async def test_only_the_dashboard_is_kept_out_of_the_inbox(stored, status):
    view = MemoryNode()
    headers = bearer((await view.tokens.create(*stored))[0] if stored else await sign_in(view))
    view.message(2, b"job")
    id = (await view.messaging.inbox.first()).id
    for method, rest in (("HEAD", ""), ("HEAD", "?peek=true"), ("POST", f"/{id}/ack"), ("POST", f"/{id}/requeue")):
        assert (await fetch(view, method, INBOX + rest, headers, acl=True)).status == status
    if status == 403:
        assert (await fetch(view, "GET", INBOX, headers, acl=True)).status == 403
        assert (await view.messaging.inbox.first()).id == id
    assert (await fetch(view, "GET", "/v1/cluster/user-events", headers, acl=True)).status == 200


async def test_dashboard_does_not_count_as_the_first_subscriber():
    view = MemoryNode(1)
    subscriptions = count_calls(view.messaging, "start_index")
    async with serving(make_app(view, acl=True)) as address:
        for count, token in enumerate((await sign_in(view), token_of(Scope.EVENT_READ))):
            async with (await RawClient.connect(address)).stream as stream:
                head = f"GET /v1/cluster/events?kind=user HTTP/1.1\r\nHost: localhost\r\nX-Nomad-Token: {token}\r\n\r\n"
                await stream.send_all(head.encode())
                assert (await stream.receive_some()).startswith(b"HTTP/1.1 200")
            assert len(subscriptions) == count


async def offering_node():
    view = MemoryNode(1, offer_metrics=True)
    await offer_metrics(view, view.config, Address("127.0.0.1", 4646), None)
    await view.services.register_check(CheckDefinition("beat", "beat", service_id="shoal-metrics", ttl_s=10.0))
    return view


async def catalog_of(view):
    queries = ("", "?service=shoal")
    targets = [(await fetch(view, "GET", f"/v1/cluster/targets{query}")).json for query in queries]
    return targets, view.services.services(), view.services.checks()


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("PUT", "cluster/registrations", {"id": "shoal-metrics", "name": "shoal", "port": 1}),
        ("PUT", "cluster/registrations", {"name": "shoal-metrics"}),
        ("PUT", "cluster/registrations", {"id": "other", "name": "shoal", "port": 1}),
        ("PUT", "agent/service/register", {"ID": "shoal-metrics", "Name": "web"}),
        ("PUT", "agent/service/register", {"Name": "SHOAL", "Port": 1}),
        ("PUT", "agent/service/register", {"Name": "web", "Check": {"CheckID": "beat", "TTL": "1s"}}),
        ("PUT", "agent/service/register", {**LISTED, "Address": "192.0.2.1"}),
        ("PUT", "agent/service/register", {**LISTED, "Name": "web"}),
        ("PUT", "agent/check/register", {"Name": "beat", "TTL": "1s"}),
        ("PUT", "catalog/register", {"Node": "x", "Address": "127.0.0.1", "Service": {"Service": "shoal", "Port": 1}}),
    ],
)
async def test_only_an_admin_changes_the_scrape_target(method, path, body):
    view = await offering_node()
    before = await catalog_of(view)
    assert (await fetch_consul(view, method, f"/v1/{path}", body, WRITER, acl=True)).status == 403
    assert await catalog_of(view) == before
    assert (await fetch_consul(view, method, f"/v1/{path}", body, ADMIN, acl=True)).status == 200
    assert await catalog_of(view) != before


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("DELETE", "cluster/registrations/shoal-metrics", None),
        (
            "PUT",
            "cluster/registrations",
            {"id": "shoal-metrics", "name": "shoal", "address": "127.0.0.1", "port": 4646},
        ),
        ("PUT", "cluster/maintenance/shoal-metrics", {"enabled": True}),
        ("PUT", "cluster/heartbeats/shoal-metrics", {}),
        ("GET", "agent/service/deregister/shoal-metrics", None),
        ("PUT", "agent/service/maintenance/shoal-metrics?enable=true", None),
        ("PUT", "agent/service/register", {**LISTED, "Meta": {"metrics_path": "/other"}}),
        ("PUT", "agent/service/register?replace-existing-checks=true", {**LISTED, "Check": {"TTL": "1s"}}),
        ("PUT", "agent/check/register", {"Name": "new", "ServiceID": "shoal-metrics", "TTL": "1s"}),
        ("PUT", "agent/check/deregister/beat", None),
        ("PUT", "agent/check/warn/beat", None),
    ],
)
async def test_script_that_changes_everything_listed_passes_over_the_scrape_target(method, path, body, caplog):
    view = await offering_node()
    before = await catalog_of(view)
    assert (await fetch_consul(view, method, f"/v1/{path}", body, WRITER, acl=True)).status == 200
    assert await catalog_of(view) == before
    assert "ignored a change to the service 'shoal-metrics'" in caplog.text
    assert (await fetch_consul(view, method, f"/v1/{path}", body, ADMIN, acl=True)).status == 200
    assert await catalog_of(view) != before


async def listed_ids(view, token):
    services = (await fetch_consul(view, "GET", "/v1/agent/services", None, token, acl=True)).json
    native = (await fetch_consul(view, "GET", "/v1/cluster/registrations", None, token, acl=True)).json
    assert sorted(services) == [one["id"] for one in native["registrations"]]
    return list(services)


async def test_script_that_deregisters_everything_finds_nothing_left():
    view = await offering_node()
    before = await catalog_of(view)
    await view.services.register_service(remote_service("web", "web"))
    assert await listed_ids(view, SWEEPER) == ["shoal-metrics", "web"]
    for id in await listed_ids(view, SWEEPER):
        await fetch_consul(view, "PUT", f"/v1/agent/service/deregister/{id}", None, SWEEPER, acl=True)
    assert await listed_ids(view, SWEEPER) == []
    assert await listed_ids(view, ADMIN) == ["shoal-metrics"]
    assert await catalog_of(view) == before
    await fetch_consul(view, "PUT", "/v1/agent/service/register", LISTED, SWEEPER, acl=True)
    assert await listed_ids(view, SWEEPER) == ["shoal-metrics"]


async def test_monitor_repeats_the_registration_of_an_external_service_with_the_reserved_name():
    view = MemoryNode(1)
    body = {"Node": "x", "Address": "192.0.2.1", "Service": {"Service": "shoal", "Port": 1}}
    moves = [{**body, "Address": "192.0.2.2"}, {**body, "Service": {"Service": "shoal", "Port": 2}}]
    requests = [(body, ADMIN), (body, WRITER), *((move, WRITER) for move in moves)]
    responses = [await fetch_consul(view, "PUT", "/v1/catalog/register", *one, acl=True) for one in requests]
    assert [response.status for response in responses] == [200, 200, 403, 403]


@pytest.mark.parametrize(
    ("change", "status"),
    [
        ({"Address": "192.0.2.2"}, 403),
        ({"Address": "192.0.2.2", "Node": "X", "Service": {"Service": "web"}}, 403),
        ({"Address": "192.0.2.2", "Check": {"Name": "up"}}, 403),
        ({"TaggedAddresses": {"wan": "192.0.2.2"}}, 403),
        ({"Address": "192.0.2.2", "SkipNodeUpdate": True}, 200),
        ({"NodeMeta": {"rack": "a"}, "Service": {"Service": "web"}}, 200),
    ],
)
async def test_only_an_admin_moves_an_external_node_that_offers_the_reserved_service(change, status):
    view = MemoryNode(1)

    async def register(fields, token):
        body = {"Node": "x", "Address": "192.0.2.1"} | fields
        return (await fetch_consul(view, "PUT", "/v1/catalog/register", body, token, acl=True)).status

    await register({"Service": {"Service": "Shoal", "Port": 1}}, ADMIN)
    assert await register(change, WRITER) == status
    listed = await fetch_consul(view, "GET", "/v1/catalog/service/shoal", None, ADMIN, acl=True)
    assert [one["Address"] for one in listed.json] == ["192.0.2.1"]
    assert await register(change, ADMIN) == 200


@pytest.mark.parametrize(("acl", "status"), [(True, 403), (False, 200)])
async def test_target_is_reserved_even_if_the_agent_offers_none(acl, status):
    body = {"id": "shoal-metrics", "name": "shoal", "port": 1}
    assert (await fetch_consul(MemoryNode(1), "PUT", "/v1/cluster/registrations", body, WRITER, acl)).status == status


@pytest.mark.parametrize("id", ["_node_maintenance", "_service_maintenance:shoal-metrics"])
async def test_check_routes_neither_start_nor_end_the_agents_maintenance(id):
    view = await offering_node()
    await fetch_consul(view, "PUT", "/v1/agent/check/register", {"Name": id, "TTL": "1s"}, WRITER, acl=True)
    assert view.services.check(id) is None
    await view.services.set_maintenance(id.partition(":")[2] or None, enabled=True, reason="")
    assert (await fetch_consul(view, "PUT", f"/v1/agent/check/deregister/{id}", None, WRITER, acl=True)).status == 200
    assert view.services.check(id) is not None
    await fetch_consul(view, "PUT", f"/v1/agent/check/deregister/{id}", None, ADMIN, acl=True)
    assert view.services.check(id) is None
