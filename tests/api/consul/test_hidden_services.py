"""A token without `service:read` sees nodes, but neither their services nor those services' checks."""

import pytest
import trio
import trio.testing

from shoal.api.facade.tokens import Scope
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.definition import CheckDefinition
from tests.api.http_client import ADMIN, RawClient, fetch_app, make_consul_app, serving
from tests.api.memory_node import MemoryNode, remote_service, token_of, token_without
from tests.api.read_routes import APPS, READS, make_view, target_of

NODES_ONLY = {"X-Consul-Token": token_of(Scope.NODE_READ)}
BOTH = {"X-Consul-Token": token_without(Scope.AGENT_WRITE)}

node_routes = pytest.mark.parametrize("path", ["/v1/catalog/node/n2", "/v1/catalog/node-services/n2"])


def node_with_service():
    view = MemoryNode()
    view.add_remote("n2", remote_service("payroll"))
    return view


@node_routes
@pytest.mark.parametrize("query", ["", "?filter=Service==payroll"])
async def test_cached_node_needs_both_scopes(path, query):
    app = make_consul_app(node_with_service(), acl=True)
    hidden, full, hidden_again = [
        await fetch_app(app, "GET", path + query, token) for token in (NODES_ONLY, BOTH, NODES_ONLY)
    ]
    assert "payroll" in full.text
    assert hidden.status == hidden_again.status == 403
    assert (await fetch_app(app, "GET", path + query, {"X-Consul-Token": token_of(Scope.SERVICE_READ)})).status == 403


@node_routes
async def test_blocking_query_needs_both_scopes(path):
    view = node_with_service()
    app = make_consul_app(view, acl=True)
    index = (await fetch_app(app, "GET", path, BOTH)).headers["x-consul-index"]
    responses = {}

    async def watch(name, token):
        responses[name] = await fetch_app(app, "GET", f"{path}?index={index}&wait=10s", token)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch, "full", BOTH)
        nursery.start_soon(watch, "hidden", NODES_ONLY)
        await trio.testing.wait_all_tasks_blocked()
        view.add_remote("n2", remote_service("ledger"))
    assert "ledger" in responses["full"].text
    assert responses["hidden"].status == 403


async def test_replayed_request_needs_both_scopes():
    async with serving(make_consul_app(node_with_service(), acl=True)) as address:
        client = await RawClient.connect(address)
        async with client.stream:
            for token in (BOTH, NODES_ONLY) * 3:
                header = f"X-Consul-Token: {token['X-Consul-Token']}\r\n"
                response = await client.fetch("GET", "/v1/catalog/node/n2", header)
                assert ("payroll" in response.text) == (token is BOTH)


@node_routes
async def test_services_are_shown_to_any_token_without_acls(path):
    assert "payroll" in (await fetch_app(make_consul_app(node_with_service()), "GET", path, NODES_ONLY)).text


@pytest.mark.slow
async def test_no_read_shows_a_service_or_its_checks_without_the_scope(autojump_clock):
    view = await make_view()
    await view.services.register_service(remote_service("payroll"))
    await view.services.register_check(CheckDefinition("payroll-ttl", "payroll-ttl", service_id="payroll", ttl_s=60.0))
    view.add_remote("n2", remote_service("payroll"), Check("payroll-up", "payroll-up", service_id="payroll"))
    view.add_remote("n2", remote_service("web", tags=("payroll",)))
    apps = {name: make(view, True) for name, make in APPS.items()}
    other_scopes = {"Authorization": f"Bearer {token_without(Scope.SERVICE_READ)}"}
    revealing = 0
    for name, rule in READS:
        revealing += b"payroll" in (await fetch_app(apps[name], "GET", target_of(rule), ADMIN)).body
        assert b"payroll" not in (await fetch_app(apps[name], "GET", target_of(rule), other_scopes)).body, rule
    assert revealing >= 20
