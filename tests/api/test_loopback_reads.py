"""With --loopback-reads, local programs read the catalog without a token, and nobody reads anything else."""

import re

import pytest
import trio
import trio.testing

from shoal.api.app import HttpSettings, build_consul_app, build_http_app
from shoal.api.facade.tokens import Scope
from shoal.api.http.operation import operation_of
from shoal.node.transport.resolver import is_own_host
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from tests.api.http_client import ADMIN, RawClient, fetch_app, fetch_consul, seen_from, serving
from tests.api.memory_node import MemoryNode, remote_service, token_of

ON = HttpSettings(acl=True, loopback_reads=True)
SECRET = "hunter2"
NATIVE = [f"/v1/cluster/{rest}" for rest in ("members", "nodes", "nodes/n1", "services", "services/web")]
NOMAD = ["/v1/agent/members", "/v1/services", "/v1/service/web"]
CONSUL = [
    *(f"/v1/catalog/{rest}" for rest in ("nodes", "services", "service/web", "node/n1", "node-services/n1")),
    *(f"/v1/health/{rest}" for rest in ("node/n1", "checks/web", "state/any", "service/web")),
    *(f"/v1/agent/{rest}" for rest in ("self", "members", "services", "service/web", "checks")),
    *(f"/v1/agent/health/service/{by}/web" for by in ("id", "name")),
    "/v1/query/WEB/execute",  # even an empty result repeats the name
]
LISTENERS = pytest.mark.parametrize(
    ("build", "paths"), [(build_http_app, NATIVE + NOMAD), (build_consul_app, NATIVE + CONSUL)], ids=["http", "consul"]
)


@pytest.fixture
async def view():
    """A node with a secret in a local check's output, a remote one's, and an external one's definition."""
    view = MemoryNode(2)
    await view.services.register_service(remote_service("web", "web"))
    await view.services.register_check(CheckDefinition("beat", "beat", service_id="web", ttl_s=60.0))
    await view.services.update_ttl("beat", CheckStatus.PASSING, SECRET)
    view.add_remote("n2", remote_service("web", "web"), Check("c", "c", output=SECRET, service_id="web"))
    check = {"Name": "c", "ServiceID": "web", "Definition": {"HTTP": f"http://u:{SECRET}@db/"}}
    external = {"Node": "db", "Address": "192.0.2.1", "Service": {"Service": "web"}, "Check": check}
    assert (await fetch_consul(view, "PUT", "/v1/catalog/register", external)).status == 200
    return view


async def is_shown(app, path, headers=None):
    response = await fetch_app(app, "GET", path, headers)
    return response.status == 200 and re.search("web|n1", response.text) is not None


@pytest.mark.slow
@LISTENERS
async def test_only_loopback_reads_the_catalog_and_only_if_enabled(view, build, paths):
    app, closed = build(view, ON), build(view, HttpSettings(acl=True))
    for path in paths:
        for client in ("127.0.0.1", "127.0.0.9", "::1", "::ffff:127.0.0.1"):
            assert await is_shown(seen_from(client, app), path), path
        for client in ("10.0.0.1", "::ffff:10.0.0.1", "fe80::1", None):
            assert not await is_shown(seen_from(client, app), path), path
        assert not await is_shown(closed, path), path


@pytest.mark.slow
@LISTENERS
async def test_every_other_route_responds_as_without_the_setting(view, build, paths):
    app, closed = build(view, ON), build(view, HttpSettings(acl=True))
    adapter = app.url_map.bind("")
    opened = {adapter.match(path, "GET")[0] for path in paths}
    for rule in app.url_map.iter_rules():
        if rule.endpoint not in opened and operation_of(app.view_functions[rule.endpoint]).scope is not None:
            for method in rule.methods:
                path = re.sub("<[^>]*>", "web", rule.rule)
                got, expected = [await fetch_app(one, method, path) for one in (app, closed)]
                assert (got.status, got.body) == (expected.status, expected.body), path


@pytest.mark.slow
@LISTENERS
async def test_output_and_definitions_need_a_token_whoever_fills_the_cache(view, build, paths):
    app, revealing = build(view, ON), 0
    for path in paths:
        texts = [(await fetch_app(app, "GET", path, headers)).text for headers in (ADMIN, None, ADMIN)]
        assert SECRET not in texts[1], path
        assert (SECRET in texts[0]) == (SECRET in texts[2]), path
        revealing += SECRET in texts[0]
    assert revealing >= 2


@pytest.mark.parametrize("path", ["/v1/catalog/node/n1", "/v1/catalog/node-services/n1"])
async def test_node_has_its_services_unless_a_remote_token_lacks_the_scope(view, path):
    app, nodes_only = build_consul_app(view, ON), {"X-Consul-Token": token_of(Scope.NODE_READ)}
    remote = seen_from("10.0.0.1", app)
    requests = [(remote, nodes_only), (app, None), (app, nodes_only), (remote, nodes_only)]
    responses = [await fetch_app(one, "GET", path, headers) for one, headers in requests]
    assert ["web" in response.text for response in responses] == [False, True, True, False]


@pytest.mark.slow
@LISTENERS
@pytest.mark.parametrize("scope", [Scope.EVENT_WRITE, Scope.NODE_READ])
async def test_a_token_without_the_scope_gets_what_no_token_gets(view, build, paths, scope):
    app, headers = build(view, ON), {"Authorization": f"Bearer {token_of(scope)}"}
    for path in paths:
        got, expected = [await fetch_app(app, "GET", path, one) for one in (headers, None)]
        assert (got.status, got.body) == (expected.status, expected.body), path


@pytest.mark.slow
@LISTENERS
@pytest.mark.parametrize(
    ("client", "token", "more"),
    [
        ("10.0.0.1", token_of(Scope.EVENT_WRITE), {}),
        ("10.0.0.1", token_of(Scope.NODE_READ), {}),
        ("127.0.0.1", token_of(Scope.NODE_READ), {"Via": "1.1 proxy"}),
        ("127.0.0.1", token_of(Scope.EVENT_WRITE), {"User-Agent": "Mozilla/5.0"}),
        ("127.0.0.1", "wrong", {}),
    ],
)
async def test_remote_clients_and_invalid_tokens_gain_nothing(view, build, paths, client, token, more):
    apps = [seen_from(client, build(view, settings)) for settings in (ON, HttpSettings(acl=True))]
    headers = {"Authorization": f"Bearer {token}", **more}
    for path in paths:
        got, expected = [await fetch_app(app, "GET", path, headers) for app in apps]
        assert got.status == expected.status, path
        assert re.findall("web|n1", got.text) == re.findall("web|n1", expected.text), path


async def test_a_token_that_is_revoked_during_a_blocking_query_gets_nothing(view, nursery):
    app = build_consul_app(view, ON)
    secret, token = await view.tokens.create("app", ["event:write"], None)
    index = (await fetch_app(app, "GET", "/v1/health/service/api")).headers["x-consul-index"]

    async def revoke_and_register():
        await trio.testing.wait_all_tasks_blocked()
        await view.tokens.revoke(token.id)
        await view.services.register_service(remote_service("api", "api"))

    nursery.start_soon(revoke_and_register)
    response = await fetch_app(app, "GET", f"/v1/health/service/api?index={index}", {"X-Consul-Token": secret})
    assert response.status == 403


async def test_a_script_that_deregisters_until_no_service_is_left_ends(view):
    await view.services.register_service(remote_service(METRICS_ID, AGENT_SERVICE))
    app, headers = build_consul_app(view, ON), {"X-Consul-Token": token_of(Scope.SERVICE_WRITE)}
    listed = (await fetch_app(app, "GET", "/v1/agent/services", headers)).json
    assert METRICS_ID in listed
    for id in listed:
        await fetch_app(app, "PUT", f"/v1/agent/service/deregister/{id}", headers)
    assert (await fetch_app(app, "GET", "/v1/agent/services", headers)).json == {}


@pytest.mark.parametrize("path", ["/v1/health/state/any", "/v1/agent/checks"])
async def test_a_filter_cannot_probe_the_output(view, path):
    app, target = build_consul_app(view, ON), f"{path}?filter=Output+contains+{SECRET}"
    assert (await fetch_app(app, "GET", target, ADMIN)).json
    assert not (await fetch_app(app, "GET", target)).json


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 200),
        ({"User-Agent": "Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4"}, 200),
        ({"Authorization": "Bearer wrong"}, 401),
        ({"X-Consul-Token": token_of(Scope.EVENT_READ)}, 200),
        ({"X-Consul-Token": token_of(Scope.EVENT_READ), "Via": "1.1 proxy"}, 403),
        ({"Forwarded": "for=192.0.2.1"}, 401),
        ({"X-Forwarded-For": "127.0.0.1"}, 401),
        ({"X-Forwarded-Proto": "https"}, 401),
        ({"X-Real-IP": ""}, 401),
        ({"Via": "1.1 proxy"}, 401),
        ({"X-Forwarded-For": "192.0.2.1", **ADMIN}, 200),
        ({"Sec-Fetch-Site": "cross-site"}, 401),
        ({"Referer": "http://example.com/"}, 401),
        ({"User-Agent": "Mozilla/5.0"}, 401),
        ({"Origin": "http://example.com"}, 403),
        ({"Host": "example.com"}, 403),
    ],
)
async def test_tokens_proxies_and_browsers_are_checked_as_usual(headers, status):
    app = build_consul_app(MemoryNode(1), ON)
    assert (await fetch_app(app, "GET", "/v1/cluster/services", headers)).status == status


async def test_without_acl_the_setting_hides_nothing(view):
    app = build_consul_app(view, HttpSettings(loopback_reads=True))
    assert SECRET in (await fetch_app(app, "GET", "/v1/health/service/web")).text


async def test_a_blocking_query_wakes_with_the_change(view, nursery):
    app = build_consul_app(view, ON)
    index = (await fetch_app(app, "GET", "/v1/health/service/api")).headers["x-consul-index"]

    async def register():
        await trio.testing.wait_all_tasks_blocked()
        await view.services.register_service(remote_service("api", "api"))

    nursery.start_soon(register)
    [entry] = (await fetch_app(app, "GET", f"/v1/health/service/api?index={index}")).json
    assert entry["Service"]["ID"] == "api"


@pytest.mark.slow
@pytest.mark.skipif(not is_own_host("127.0.0.2"), reason="this machine has only one loopback address")
@pytest.mark.parametrize("server", ["h11", "hypercorn"])
@pytest.mark.parametrize(
    ("path", "scope"),
    [("services", None), ("services", Scope.EVENT_WRITE), ("node/n1", Scope.NODE_READ)],
)
async def test_identical_requests_from_two_clients_are_not_replayed_to_each_other(
    view, server, path, scope, monkeypatch
):
    token = f"X-Consul-Token: {token_of(scope)}\r\n" if scope else ""
    head = f"GET /v1/catalog/{path} HTTP/1.1\r\nHost: localhost\r\n{token}\r\n".encode()
    monkeypatch.setattr("tests.api.http_client.server", server)
    app = build_consul_app(view, ON)

    async def with_second_address_as_remote(scope, receive, send):
        if scope["client"][0] == "127.0.0.2":
            scope["client"] = ("192.0.2.1", 1)
        await app(scope, receive, send)

    async with serving(with_second_address_as_remote) as address:
        for source in ("127.0.0.1", "127.0.0.2") * 2:
            async with await trio.open_tcp_stream(*address, local_address=source) as stream:
                client = RawClient(stream)
                await client.send(head)
                assert ("web" in (await client.read_answer()).text) == (source == "127.0.0.1")


@pytest.mark.parametrize("path", ["/v1/agent/self", "/v1/agent/self?pretty"])
async def test_self_shows_only_the_name_and_datacenter_whoever_fills_the_cache(autojump_clock, path):
    app = build_consul_app(MemoryNode(1), ON)
    for _ in range(2):
        assert (await fetch_app(app, "GET", path)).json == {"Config": {"Datacenter": "dc1", "NodeName": "n1"}}
        assert "DebugConfig" in (await fetch_app(app, "GET", path, ADMIN)).json
