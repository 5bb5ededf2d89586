"""The journal over HTTP, and the actions that each dialect leaves in it."""

import json
from base64 import b64encode

import pytest

from shoal.api.facade.tokens import Scope
from shoal.node.services.changes import pop_changes
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.status import Status
from tests.api.http_client import ADMIN, fetch, fetch_app, make_app, make_consul_app
from tests.api.memory_node import ADMIN_ID, MemoryNode, id_of, member_address, member_id, remote_service, token_of
from tests.api.serf.client import connect

ROUTE = "/v1/cluster/journal"
KEY = b64encode(bytes(range(32))).decode()


def report_changes(view):
    for change in pop_changes(view.node.catalog.listings):
        view.events.publish(change)


async def entries(view, query=""):
    report_changes(view)
    query += "" if "kind=" in query else "&kind=all"
    return (await fetch(view, "GET", f"{ROUTE}?{query}", ADMIN)).json["entries"][::-1]


async def send(app, request, body=None):
    response = await fetch_app(app, *request.split(), ADMIN, b"" if body is None else json.dumps(body).encode())
    assert response.status < 300, response.text
    return response


@pytest.mark.slow
async def test_a_members_life_with_its_evidence():
    view = MemoryNode()
    view.set_status(2, Status.SUSPECT)
    view.set_status(2, Status.FAILED)
    view.set_status(2, Status.ALIVE)
    view.set_status(2, Status.LEFT)
    view.reap(2)
    found = await entries(view, "name=N2")
    statuses = [None, "alive", "suspect", "failed", "alive", "left", None]
    assert [one.get("previous") for one in found] == statuses[:-1]
    assert [one.get("status") for one in found] == statuses[1:]
    assert found[2]["evidence"] == ["suspected by n1"]
    assert await entries(view, f"name={member_id(2)}") == found
    assert found[2] in await entries(view, "since={time}&until={time}".format(**found[2]))
    assert await entries(view, "name=n") == await entries(view, "until=2d") == []


async def test_name_finds_the_end_of_a_member_that_was_replaced():
    view = MemoryNode()
    view.set_status(2, Status.FAILED)
    view.add_member(4, name="n2")
    view.add_remote("n3", remote_service("n2~canary"))
    found = await entries(view, "name=n2")
    old = [one for one in found if one["id"] == member_id(2)]
    assert [one["event"] for one in old[-3:]] == ["member-failed", "member-leave", "member-reap"]
    assert {one["id"] for one in found} == {member_id(2), member_id(4)}
    assert await entries(view, f"name={old[-1]['name']}") == old[-2:]


async def test_check_transitions_are_found_by_service():
    view = MemoryNode()
    for status in (CheckStatus.PASSING, CheckStatus.PASSING, CheckStatus.CRITICAL):
        view.add_remote("n2", remote_service("web-1", "web"), Check("http", "HTTP", status, service_id="web-1"))
        report_changes(view)
    found = [(one["kind"], one["node"], one.get("status")) for one in await entries(view, "name=web")]
    assert found == [("service", "n2", None), ("check", "n2", "passing"), ("check", "n2", "critical")]


async def test_renamed_instance_is_found_by_both_names():
    view = MemoryNode()
    for name in ("blue", "green"):
        view.add_remote("n2", remote_service("app", name))
        report_changes(view)
    summaries = ["blue (app) on n2 was registered", "green (app) on n2 was renamed from blue"]
    assert [one["summary"] for one in await entries(view, "name=blue")] == summaries
    assert [one["summary"] for one in await entries(view, "name=green")] == summaries[1:]


@pytest.mark.parametrize(
    ("id", "shown"),
    [("a\nb", r"a\nb"), ("a\r\u2028\x1bb", r"a\r\u2028\x1bb"), (r"a\nb", r"a\\nb"), ("Zürich 1", "Zürich 1")],
)
async def test_summary_is_one_line(id, shown):
    view = MemoryNode()
    view.add_remote("n2", remote_service(id, "web"))
    report_changes(view)
    [entry] = await entries(view, "name=web")
    assert (entry["id"], entry["summary"]) == (id, f"web ({shown}) on n2 was registered")


async def test_pages_neither_skip_nor_repeat_while_entries_arrive():
    view = MemoryNode(9)
    app, expected, found, cursor = make_app(view), await entries(view), [], ""
    while cursor is not None:
        page = (await send(app, f"GET {ROUTE}?limit=3&cursor={cursor}")).json
        found, cursor = found + page["entries"], page["next"]
        view.add_member(20 + len(found))
    assert (found[::-1], len(found)) == (expected, 9)


async def test_bad_parameters_are_named():
    app = make_app(MemoryNode())
    for query in ("kind=user", "limit=0", "limit=1001", "limit=x", "cursor=x", "until=x", "since=1h&until=2h"):
        response = await fetch_app(app, "GET", f"{ROUTE}?{query}")
        assert (response.status, query.partition("=")[0] in response.text) == (400, True)
    await send(app, f"GET {ROUTE}?cursor={2**64 - 1}&since=0001-01-02T00:00:00Z&until=9999-01-01T00:00:00Z")


async def test_a_reader_sees_only_the_kinds_of_its_scopes():
    view = MemoryNode()
    await send(app := make_app(view, acl=True), "PUT /v1/cluster/registrations", {"name": "web"})
    report_changes(view)

    async def kinds(app, scope, query="?kind=all"):
        response = await fetch_app(app, "GET", ROUTE + query, scope and {"X-Nomad-Token": token_of(scope)})
        return {one["kind"] for one in response.json["entries"]} if response.status == 200 else response.status

    assert await kinds(app, Scope.ADMIN) == {"member", "agent", "service", "admin"}
    assert await kinds(app, Scope.ADMIN, "") == {"member", "agent", "service"}
    assert await kinds(app, Scope.NODE_READ) == {"member", "agent"}
    assert await kinds(app, Scope.NODE_READ, "?kind=member,check") == 403
    assert await kinds(app, Scope.SERVICE_READ, "?kind=service") == {"service"}
    assert await kinds(make_app(view), None) == {"member", "agent", "service"}
    assert await kinds(make_app(view), None, "?kind=admin") == 401


NATIVE_ACTIONS = [
    ("PUT /v1/cluster/tags", {"set": {"a": "b"}}, "tags-change", "n1"),
    ("PUT /v1/cluster/maintenance", {"enabled": True}, "maintenance-enable", "n1"),
    ("PUT /v1/cluster/maintenance", {"enabled": False}, "maintenance-disable", "n1"),
    ("POST /v1/cluster/tokens", {"name": "ci", "scopes": ["node:read"]}, "token-create", "ci"),
    (f"DELETE /v1/cluster/tokens/{id_of(token_of(Scope.NODE_READ))}", None, "token-revoke", "test-of-node:read"),
    (f"PUT /v1/agent/force-leave?node={member_id(3)}", None, "force-leave", "n3"),
    ("POST /v1/peers", {"address": str(member_address(4))}, "peer-add", "n4"),
    (f"PUT /v1/peers/{member_id(2)}", {"name": "db"}, "peer-rename", "n2"),
    (f"DELETE /v1/peers/{member_id(2)}", None, "peer-revoke", "n2"),
    ("DELETE /v1/peers/self", None, "leave", "n1"),
]
CONSUL_ACTIONS = [
    (f"GET /v1/agent/join/{member_address(4)}", None, "join", "n1"),
    ("PUT /v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1m"}}, "register-service", "web"),
    ("GET /v1/agent/service/deregister/web", None, "deregister-service", "web"),
    ("PUT /v1/agent/check/register", {"Name": "disk", "TTL": "1m"}, "register-check", "disk"),
    ("PUT /v1/catalog/register", {"Node": "db", "Address": "127.0.0.9"}, "register-external", "db"),
    ("PUT /v1/catalog/deregister", {"Node": "db"}, "deregister-external", "db"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("make", "actions"), [(make_app, NATIVE_ACTIONS), (make_consul_app, CONSUL_ACTIONS)])
async def test_actions_name_their_token(make, actions):
    view = MemoryNode()
    view.set_status(3, Status.FAILED)
    app = make(view, acl=True)
    for request, body, *_ in actions:
        await send(app, request, body)
    for found, (request, _, *expected) in zip(await entries(view, "name=admin.token"), actions, strict=True):
        assert [found["event"], found["name"], found["token_id"]] == [*expected, ADMIN_ID]
        assert request.startswith(found["via"].partition("<")[0])


async def test_a_token_is_named_even_if_it_was_not_needed():
    view = MemoryNode()
    app = make_consul_app(view)
    for name, query in (("a", ""), ("b", "token=wrong"), ("c", f"token={token_of(Scope.NODE_READ)}")):
        await fetch_app(app, "PUT", f"/v1/agent/service/register?{query}", None, json.dumps({"Name": name}).encode())
    assert [one.get("token") for one in await entries(view, "kind=admin")] == [None, None, "test-of-node:read"]


async def test_serfs_actions_name_their_command(autojump_clock):
    view = MemoryNode(1)
    async with connect(view) as client:
        await client.get("install-key", {"Key": KEY})
    assert [(one["event"], one["via"]) for one in await entries(view, "kind=admin")] == [
        ("key-add", "Serf RPC install-key")
    ]


async def test_routine_traffic_and_secrets_are_not_recorded():
    view = MemoryNode()
    app = make_consul_app(view, acl=True)
    service = {"Name": "web", "Tags": ["hunter2"], "Meta": {"a": "hunter2"}, "Check": {"TTL": "1m", "Notes": "hunter2"}}
    rounds = []
    for number in range(2):
        await send(app, "PUT /v1/agent/service/register", service)
        await send(app, f"PUT /v1/agent/check/pass/service:web?note=hunter2-{number}")
        await send(app, "PUT /v1/cluster/tags", {"set": {"password": "hunter2"}})
        await send(app, "PUT /v1/event/fire/deploy", "hunter2")
        await fetch_app(app, "POST", "/v1/cluster/leave")
        rounds.append(await entries(view))
    assert rounds[0] == rounds[1]
    await send(app, "POST /v1/cluster/keys", {"key": KEY})
    token = (await send(app, "POST /v1/cluster/tokens", {"name": "ci", "scopes": ["admin"]})).json["token"]
    join_token = (await send(app, "POST /v1/cluster/join-tokens")).json["token"]
    assert [one["event"] for one in (await entries(view))[-3:]] == ["key-add", "token-create", "join-token-create"]
    assert [one for one in ("hunter2", KEY, token, join_token) if one.encode() in view.journal.file._image] == []
