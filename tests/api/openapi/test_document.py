"""The documentation matches the handlers: scopes, parameters, bodies and responses of every route."""

import os
from collections.abc import Callable, Iterator, Mapping
from typing import Any, get_args, get_type_hints
from unittest.mock import AsyncMock

import msgspec
import pytest

from shoal.api.facade.facade import ReloadReport
from shoal.api.http.operation import Operation
from shoal.api.http.request import QueryParameters
from shoal.api.http.responses import JSON_TYPE
from shoal.api.openapi.document import build_document, read_routes
from shoal.api.openapi.schema import build_schemas
from shoal.node.clock import unix_ms
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.expectation import Where
from shoal.protocol.catalog.fields import Fields
from shoal.protocol.catalog.loss import Reaping, reaping_key
from shoal.protocol.license.cluster_token import issue_token
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.status import Status
from tests.api.http_client import ADMIN, HttpResponse, fetch, fetch_app
from tests.api.memory_node import ADMIN_TOKEN, CLUSTER_ID, WEAK_TOKEN, MemoryNode, id_of, member_id
from tests.api.read_routes import GIVEN, make_view, target_of
from tests.api.route_table import APPS, STREAMS
from tests.support.generated import REGENERATE
from tools.pages.http_page import PAGE, render

ROUTES = {name: {(one.path, one.method): one for one in read_routes(build(MemoryNode(), False))}
          for name, (build, _) in APPS.items()}  # fmt: skip
ENDLESS = ("/v1/agent/monitor", "/v1/event/stream")
"""Streams that only the client ends: their own tests read them."""
CASES = [(name, path, method) for name, routes in ROUTES.items() for path, method in routes if path not in ENDLESS]

EVERYWHERE = frozenset({"datacenter", "token"})
"""Parameters of every route of Consul's dialect: the other spelling of `dc`, and the token."""
NEEDED = {
    "/v1/kv/<rest:key>": "keys",
    "/v1/agent/servers": "address=127.0.0.1:4648",
    "/v1/agent/join": "address=127.0.0.1:4648",
    "/v1/cluster/keys": "force=true",
}
"""Queries with which a handler reads all of its parameters."""
PATHS = GIVEN | {
    "/v1/agent/join/<rest:address>": "127.0.0.1:4648",
    "/v1/cluster/tokens/<token_id>": id_of(WEAK_TOKEN),
    "/v1/peers/<path:peer_id>": member_id(2),
    "/v1/kv/<rest:key>": "",
    "/v1/cluster/nodes/<path:node>": "n1",
    "/v1/cluster/queries/<query_id>/response": "1/response",
    "/v1/cluster/queries/<query_id>/decline": "1/decline",
    "/v1/query/<rest_of_query:id>": "c60b0e06-0bf7-4a87-a5d3-3bb9e3f4f9b0",
    "/v1/connect/intentions/<rest_of_intentions:id>": "c60b0e06-0bf7-4a87-a5d3-3bb9e3f4f9b0",
}
"""Parameters of paths with which a handler finds something."""
CHECK = {"Name": "web", "Notes": "", "Status": "passing", "Interval": "10s", "GRPC": "127.0.0.1:1"}
DOCKER_CHECK = {"Name": "web", "Interval": "10s", "Script": "true", "Shell": "/bin/sh", "DockerContainerID": "web"}
EXTERNAL = {"Node": "printer", "Address": "10.0.0.9"}
BODIES: dict[tuple[str, str], Any] = {
    ("/v1/cluster/keys", "POST"): {},
    ("/v1/cluster/user-events", "POST"): {"name": "deploy"},
    ("/v1/cluster/queries", "POST"): {"name": "load"},
    ("/v1/cluster/messages", "POST"): {"to": "n2"},
    ("/v1/cluster/revocations", "POST"): {"id": member_id(2), "revoked": True},
    ("/v1/cluster/tokens", "POST"): {"name": "x", "scopes": ["node:read"]},
    ("/v1/cluster/force-leave", "POST"): {"node": "n3"},
    ("/v1/cluster/maintenance", "PUT"): {"enabled": True, "reason": "disk"},
    ("/v1/cluster/maintenance/<path:service_id>", "PUT"): {"enabled": True},
    ("/v1/cluster/registrations", "PUT"): {"name": "web", "checks": [{"ttl": "10s"}]},
    ("/v1/peers", "POST"): {"address": "127.0.0.1:4655"},
    ("/v1/agent/service/register", "PUT"): {"Name": "web", "Checks": [CHECK, DOCKER_CHECK], "Weights": {"Passing": 1},
                                            "Connect": {},
                                            "TaggedAddresses": {"lan": {"Address": "10.0.0.1", "Port": 80}}},
    ("/v1/agent/check/register", "PUT"): CHECK,
    ("/v1/agent/check/update/<rest:check_id>", "PUT"): {"Status": "passing"},
    ("/v1/catalog/register", "PUT"): EXTERNAL
    | {"Service": {"Service": "lp", "Weights": {"Passing": 1, "Warning": 1},
                   "TaggedAddresses": {"lan": {"Address": "10.0.0.1", "Port": 80}}, "Connect": {}},
       "Check": {"Name": "ink", "Definition": {}}},
    ("/v1/catalog/deregister", "PUT"): {"Node": "printer"},
    ("/v1/coordinate/update", "PUT"): {"Node": "printer", "Coord": {"Vec": [0.0] * 8}},
}  # fmt: skip
"""Bodies with which a handler reads all that it can."""
SPARES = {"/v1/cluster/sign-in", "/v1/cluster/license", "/v1/cluster/revocations"}
"""Routes that need what only another response contains: their own tests show their responses."""


class Recorder:
    """What handlers read of queries and bodies."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.parameters: set[str] = set()
        self.fields: set[str] = set()
        self.types: list[Any] = []
        for method in ("first", "every", "text"):
            monkeypatch.setattr(
                QueryParameters, method, self._noting(getattr(QueryParameters, method), self.parameters)
            )
        monkeypatch.setattr(Fields, "_get", self._noting(Fields._get, self.fields))
        decode = msgspec.json.decode
        monkeypatch.setattr(msgspec.json, "decode", lambda data, **how: self._decode(decode, data, how))

    def _noting(self, read: Callable[..., Any], names: set[str]) -> Callable[..., Any]:
        def noting(target: object, name: str, *more: object) -> Any:
            names.add(name)
            return read(target, name, *more)

        return noting

    def _decode(self, decode: Callable[..., Any], data: bytes, how: Mapping[str, Any]) -> Any:
        if "type" in how:
            self.types.append(how["type"])
        return decode(data, **how)


async def ask(name: str, path: str, method: str, body: object = None, recorder: Recorder | None = None) -> HttpResponse:
    """Request an existing resource from a route, as an admin."""
    target = target_of(path, NEEDED.get(path, "") if method != "GET" or path.startswith("/v1/kv") else "")
    if path in PATHS:
        target = target.replace(target_of(path).partition("?")[0], f"{path.partition('<')[0]}{PATHS[path]}", 1)
    body = body or BODIES.get((path, method), {} if method in ("PUT", "POST") else None)
    view = await make_view(enable_script_checks=True)
    view.set_status(3, Status.FAILED)
    await view.services.register_check(CheckDefinition("web", "web", ttl_s=10.0), token_id="")
    view._reload = AsyncMock(return_value=ReloadReport())
    if path.startswith("/v1/cluster/keys/"):
        view = MemoryNode(1)  # alone, so that no other member has to confirm a key
        target = target.replace("web", (await view.keys.add(None))["id"])
    if path == "/v1/cluster/token-grants":
        key, times = SigningKey.generate(os.urandom), {"created_ms": unix_ms(), "expires_ms": unix_ms() + 3_600_000}
        view = MemoryNode(cluster_tokens=True, revocation_operator_key=format_public_key(key.public_key))
        body = {"grant": issue_token(key, CLUSTER_ID, "x", ["node:read"], entropy=os.urandom, **times)[1].raw}
    if path.startswith("/v1/cluster/join-tokens/"):
        target = path.replace("<token_id>", (await view.join_tokens.create())[1].id)
    if path.startswith("/v1/cluster/expectations/"):
        await view.expectations.put("web", Where.NEVER)
    if path.startswith("/v1/cluster/lost-services/"):
        view.publish(2, reaping_key("db"), Reaping("db", "db", unix_ms(), frozenset()).encode())
        target = target.replace("web", "db")
    if path.startswith("/v1/cluster/heartbeats/"):
        await view.services.register_check(CheckDefinition("beat", "beat", service_id="web", ttl_s=10.0))
    if path.startswith("/v1/cluster/queries/"):
        view.messaging.respond()
        view.ask(2, "load")
    if path.startswith("/v1/cluster/messages/"):
        view.message(2, b"")
        id = (await view.messaging.inbox.first()).id
        target = path.replace("<message_id>", str(id))
        if path.endswith("/requeue"):
            view.messaging.inbox.acknowledge(id)
    app = APPS[name][0](view, False)
    if recorder is not None:
        recorder.types.clear()  # the node decoded JSON when it started
    sent = b"" if body is None else msgspec.json.encode(body)
    return await fetch_app(app, "HEAD" if path in STREAMS and method == "GET" else method, target, ADMIN, sent)


def _operation(name: str, path: str, method: str) -> Operation:
    return ROUTES[name][path, method].operation


@pytest.mark.parametrize("name", APPS)
def test_every_route_is_documented_with_its_scope(name: str) -> None:
    _, routes = APPS[name]
    stated = {key: route.operation.scope for key, route in ROUTES[name].items()}
    assert stated == {(path, method): scope for path, methods in routes.items() for method, scope in methods.items()}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "path", "method"), CASES)
async def test_handlers_have_exactly_the_documented_inputs_and_responses(
    name: str, path: str, method: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    recorder = Recorder(monkeypatch)
    answer = await ask(name, path, method, recorder=recorder)
    stated = _operation(name, path, method)
    documented = {parameter.name for parameter in stated.query}
    if path == "/v1/agent/check/register":
        assert (await ask(name, path, method, DOCKER_CHECK, recorder)).status == 200
    assert recorder.parameters - EVERYWHERE <= documented, answer.text
    assert documented - recorder.parameters <= {"stale", "consistent", "recurse", "pretty", "force"}, answer.text
    if stated.body is None or stated.body is str:
        assert not recorder.types
        assert not recorder.fields
    elif recorder.types:
        assert recorder.types == [stated.body]
    else:
        assert recorder.fields == {name.lower() for name in _field_names(stated.body)}
    _check_response(path, stated, answer)


def _field_names(type_: Any) -> Iterator[str]:
    """Return the names of all fields of a body, also in its parts."""
    for part in get_args(type_):
        yield from _field_names(part)
    if isinstance(type_, type) and getattr(type_, "__annotations__", None):
        for name, hint in get_type_hints(type_).items():
            yield name
            yield from _field_names(hint)


def _check_response(path: str, stated: Operation, answer: HttpResponse) -> None:
    if path in SPARES and answer.status == 400:
        return
    assert answer.status in (stated.status, *stated.also), answer.text
    if stated.answer is None:
        assert answer.body == b"" or stated.status >= 400
        return
    assert answer.headers["content-type"].partition(";")[0] == stated.content_type.partition(";")[0]
    if stated.content_type == JSON_TYPE:
        typed = msgspec.json.decode(answer.body, type=stated.answer)
        assert msgspec.to_builtins(typed) == msgspec.to_builtins(answer.json)


def test_schema_fields_keep_their_order_and_docstrings() -> None:
    (schema,), components = build_schemas([_operation("http", "/v1/cluster/members", "GET").answer])
    assert schema == {"$ref": "#/components/schemas/MembersAnswer"}
    fields = components["MembersAnswer"]["properties"]
    assert list(fields)[:3] == ["cluster_id", "local_id", "index"]
    assert fields["local_id"]["description"] == "The ID of the responding node."


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/openapi.json", "/docs"])
async def test_documentation_needs_no_token(path: str) -> None:
    answer = await fetch(MemoryNode(), "GET", path, acl=True)
    assert answer.status == 200
    assert "/v1/cluster/members" in answer.text
    assert ADMIN_TOKEN not in answer.text


@pytest.mark.slow
def test_operations_have_unique_ids_and_a_summary() -> None:
    for build, _ in APPS.values():
        paths = build_document(build(MemoryNode(), False), "Shoal", "1")["paths"]
        operations = [operation for path in paths.values() for operation in path.values()]
        names = [operation["operationId"] for operation in operations]
        assert len(set(names)) == len(names)
        assert all(operation["summary"].endswith(".") for operation in operations)


@pytest.mark.slow
def test_http_reference_is_up_to_date() -> None:
    assert PAGE.read_text() == render(), REGENERATE


def test_undocumented_route_raises_an_error_that_names_it() -> None:
    app = APPS["http"][0](MemoryNode(), False)
    app.add_url_rule("/v1/new", "new", lambda: "", methods=("GET",))
    with pytest.raises(LookupError, match="/v1/new"):
        list(read_routes(app))
