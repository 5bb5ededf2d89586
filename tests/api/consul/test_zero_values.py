"""A field that a Go client leaves at its zero value means what it means to Consul."""

import pytest

from shoal.protocol.catalog.external import ExternalKey, ExternalNode, Part, make_scope
from shoal.protocol.catalog.service import Service
from tests.api.consul.zero_values import cases, read_table, run_case
from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode

CONSULS_RESULTS = read_table()
ROUTES = sorted({case.route for case in cases()})


@pytest.mark.slow
@pytest.mark.parametrize("route", ROUTES)
async def test_result_is_consuls(route, direct_asgi):
    view = MemoryNode(1)

    async def send(method, path, body):
        response = await fetch_consul(view, method, f"/v1/{path}", body)
        return response.status, response.body

    for case in cases():
        if case.route == route:
            assert await run_case(send, case) == CONSULS_RESULTS[case.name], case.name


@pytest.mark.parametrize(("stored", "listed"), [((0, 0), (1, 1)), ((0, 3), (1, 1)), ((2, 0), (2, 0))])
async def test_external_service_that_an_older_release_stored_without_a_weight_gets_the_default(stored, listed):
    view = MemoryNode(1)
    node = ExternalNode("x", "192.0.2.1", datacenter="dc1")
    await view.external.register(node, Service("s", "s", weights=stored), [], replace_node=True)
    [instance] = view.catalog.services_of(view.catalog.node("x"))
    assert instance.value.weights == listed


async def test_default_weights_are_stored_for_members_of_older_releases():
    view = MemoryNode(1)
    body = {"Node": "x", "Address": "192.0.2.1", "Service": {"Service": "s", "Weights": {"Passing": 0, "Warning": 0}}}
    await fetch_consul(view, "PUT", "/v1/catalog/register", body)
    stored = view.node.catalog.external.body(ExternalKey("x", Part.SERVICE, "s", make_scope("dc1")))
    assert Service.decode("s", stored).weights == (1, 1)
