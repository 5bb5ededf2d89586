"""Every route of every app with every method: the scope that it requires, and the errors."""

import re
from functools import cache
from unittest.mock import AsyncMock

import pytest
from quart_trio import QuartTrio
from werkzeug.datastructures import Headers

from shoal.api.facade.facade import ReloadReport
from shoal.api.facade.tokens import TOKEN_LENGTH_MAX, Scope
from shoal.api.http.auth import bearer_token, consul_header_token, consul_token, nomad_token
from shoal.protocol.error import InvalidRequest
from tests.api.http_client import ADMIN, HttpResponse, fetch, fetch_app, fetch_consul, make_consul_app
from tests.api.memory_node import ADMIN_TOKEN, WEAK_TOKEN, MemoryNode, remote_service, token_of, token_without
from tests.api.observe import count_calls, snapshot
from tests.api.route_table import APPS, ARGUMENTS, NATIVE_ROUTES, OPEN, STREAMS, concrete
from tests.support.effort import long_cases

METHODS = ("GET", "POST", "PUT", "DELETE", "PATCH")
UNKNOWN = "shoal-nobody-has-this-one"


NEEDS_SERVICES_TOO = {"/v1/catalog/node/<rest:name>", "/v1/catalog/node-services/<rest:name>"}
"""These show a node with its services. test_hidden_services.py covers their second scope."""


BEHIND = {"/v1/peers/self": {"GET", "PUT"}}
"""Methods that a more general rule serves for a path."""


CASES = [(name, rule) for name, (_, routes) in APPS.items() for rule in routes]

ALWAYS_ENFORCED = {Scope.ADMIN, Scope.PEERS_READ, Scope.PEERS_WRITE}


CONSUL_FAILURES = (
    "Connect must be enabled",
    *("does not have associated TTL", "Failed to join", "ACL support disabled"),
    *("session lookup: index error", "query lookup: index error", "invalid config entry kind"),
)
"""Consul errors with status 500 or 401 that are not authorization failures."""


def _node() -> MemoryNode:
    """Return a node that can reload. It is alone, so that a key rotation waits for nobody."""
    view = MemoryNode(1)
    view._reload = AsyncMock(return_value=ReloadReport())
    return view


def _bearer(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


async def _ask(app: QuartTrio, method: str, rule: str, headers: dict[str, str]) -> HttpResponse:
    target = concrete(rule, "nobody") + ARGUMENTS.get(rule, "")
    if rule in STREAMS and method == "GET":  # an endless stream: its head is enough
        method = "HEAD"
    return await fetch_app(app, method, target, headers)


def _is_allowed(answer: HttpResponse) -> bool:
    if any(sentence in answer.text for sentence in CONSUL_FAILURES):
        return answer.status in (401, 500)
    return answer.status in (200, 201, 302, 400, 404, 409)


@pytest.mark.parametrize("name", APPS)
def test_access_table_is_complete(name: str) -> None:
    build, routes = APPS[name]
    found: dict[str, set[str]] = {}
    for rule in build(_node(), False).url_map.iter_rules():
        found.setdefault(rule.rule, set()).update((rule.methods or set()) - {"HEAD", "OPTIONS"})
    assert found == {rule: set(methods) for rule, methods in routes.items()}


@cache
def _shared_app(name: str, acl: bool) -> QuartTrio:
    """Return an app for requests that are rejected, and so change nothing."""
    build, _ = APPS[name]
    return build(_node(), acl)


@pytest.mark.slow
@pytest.mark.parametrize("acl", [*long_cases(False), True], ids=["open", "acl"])
@pytest.mark.parametrize(("name", "rule"), CASES)
async def test_method_is_checked_before_the_scope(name: str, rule: str, acl: bool) -> None:
    _, routes = APPS[name]
    app = _shared_app(name, acl)
    for method in set(METHODS) - set(routes[rule]) - BEHIND.get(rule, set()):
        answer = await _ask(app, method, rule, {})
        assert answer.status == 405
        is_consul = name == "consul" and rule not in NATIVE_ROUTES
        assert (f"method {method} not allowed" if is_consul else "Invalid method") in answer.text
        assert set(routes[rule]) <= set(re.split(", *", answer.headers["allow"]))


@pytest.mark.slow
@pytest.mark.parametrize("acl", [False, True], ids=["open", "acl"])
@pytest.mark.parametrize(("name", "rule"), CASES)
async def test_each_route_requires_its_scope_or_admin(name: str, rule: str, acl: bool) -> None:
    build, routes = APPS[name]
    for method, scope in routes[rule].items():
        view = _node()
        app, before, lookups = build(view, acl), snapshot(view), count_calls(view.node.tokens, "find")
        is_asked = scope is not None and (acl or scope in ALWAYS_ENFORCED)
        granting = [scope, Scope.SERVICE_WRITE] if scope is Scope.SERVICE_READ else [scope] if scope else []
        refused = {"missing": "", "unknown": UNKNOWN, "none": WEAK_TOKEN}
        if scope is not None:
            refused |= {other.value: token_of(other) for other in Scope if other not in (*granting, Scope.ADMIN)}
            refused["all but it"] = token_without(scope)
        for case, token in refused.items():
            answer = await _ask(app, method, rule, _bearer(token) if token else {})
            if is_asked:
                _check_refusal(name, rule, method, case, answer)
                assert snapshot(view) == before, case
            else:
                assert _is_allowed(answer), (method, case)
        assert is_asked or lookups == [], "a token is not looked at where none is asked for"
        accepted = [token_without(Scope.AGENT_WRITE)] if rule in NEEDS_SERVICES_TOO else map(token_of, granting)
        for token in (ADMIN_TOKEN, *accepted):
            assert _is_allowed(await _ask(app, method, rule, _bearer(token))), (method, token)


def _check_refusal(name: str, rule: str, method: str, case: str, answer: HttpResponse) -> None:
    """Check that an error uses its dialect's wording, whether or not the resource exists."""
    if rule not in NATIVE_ROUTES and not rule.startswith("/v1/peers"):
        unknown = "ACL not found" if name == "consul" else "ACL token not found"
        sentence = unknown if case == "unknown" else "Permission denied"
        assert (answer.status, answer.text.partition(":")[0]) == (403, sentence), (method, case)
        assert answer.headers["content-type"] == "text/plain; charset=utf-8"
        return
    status, code = (401, "UNAUTHORIZED") if case in ("missing", "unknown") else (403, "FORBIDDEN")
    assert answer.status == status, (method, case)
    challenges = (
        ["Bearer"] if status == 401 else [f'Bearer error="insufficient_scope", scope="{one.value}"' for one in Scope]
    )
    assert answer.headers["www-authenticate"] in challenges
    if answer.body:  # the response to a HEAD has no body
        assert answer.json["code"] == code
        assert set(answer.json) == {"error", "code"}


async def test_consul_error_names_the_missing_scope() -> None:
    """It starts with the text that Consul's clients match on."""
    app = make_consul_app(_node(), acl=True)
    for headers in ({}, _bearer(WEAK_TOKEN)):
        answer = await fetch_app(app, "PUT", "/v1/agent/service/deregister/web", headers=headers)
        assert (answer.status, answer.text) == (403, "Permission denied: Missing service:write")


async def test_servers_route_checks_arguments_before_the_scope() -> None:
    """All other routes check the scope first."""
    view = _node()
    answer = await fetch(view, "PUT", "/v1/agent/servers", acl=True)
    assert (answer.status, answer.text) == (400, "missing server address")
    answer = await fetch(view, "PUT", "/v1/agent/force-leave", acl=True)
    assert (answer.status, answer.text) == (403, "Permission denied")
    answer = await fetch(view, "GET", "/v1/agent/members?wait=x", acl=True)
    assert (answer.status, answer.text) == (403, "Permission denied")


@pytest.mark.parametrize(("token", "status"), [("", 401), (UNKNOWN, 401), (WEAK_TOKEN, 403)])
@pytest.mark.parametrize("known", ["n2", "nobody"])
async def test_scope_is_checked_before_existence(known: str, token: str, status: int) -> None:
    """A client that may not read members gets the same error whether there is one of that name or not."""
    headers = _bearer(token) if token else {}
    answer = await fetch(MemoryNode(), "GET", f"/v1/cluster/explain/{known}", headers, acl=True)
    assert answer.status == status
    assert known not in answer.text


@pytest.mark.parametrize("token", ["x" * (TOKEN_LENGTH_MAX + 1), "t\u00f6ken"])
async def test_malformed_token_is_unknown(token: str) -> None:
    """A token that is too long, or not ASCII, is unknown without a lookup."""
    view = _node()
    lookups = count_calls(view.node.tokens, "find")
    answer = await fetch(view, "POST", "/v1/cluster/leave", _bearer(token))
    assert (answer.status, answer.json["code"]) == (401, "UNAUTHORIZED")
    assert not view.is_leaving
    assert lookups == []


@pytest.mark.slow
async def test_errors_do_not_echo_the_token() -> None:
    for acl in (False, True):
        for target in ("/v1/cluster/keys", "/v1/agent/self", "/v1/cluster/members"):
            for token in (UNKNOWN, WEAK_TOKEN):
                answer = await fetch(_node(), "GET", target, _bearer(token), acl=acl)
                assert token not in answer.text + str(answer.headers)


async def test_native_routes_ignore_a_token_in_the_query() -> None:
    """Query strings end up in logs."""
    answer = await fetch(_node(), "POST", f"/v1/cluster/leave?token={ADMIN_TOKEN}")
    assert answer.status == 401
    answer = await fetch(_node(), "GET", f"/v1/agent/self?token={ADMIN_TOKEN}", acl=True)
    assert answer.status == 403


@pytest.mark.slow
async def test_admin_routes_accept_the_nomad_token_header() -> None:
    answer = await fetch(_node(), "GET", "/v1/cluster/keys", {"X-Nomad-Token": f" {ADMIN_TOKEN} "})
    assert answer.status == 200
    assert (await fetch(_node(), "GET", "/v1/cluster/keys", ADMIN)).status == 200


@pytest.mark.slow
async def test_consul_accepts_a_token_in_the_query_or_either_header() -> None:
    for target, headers in (
        (f"/v1/agent/self?token={ADMIN_TOKEN}", {}),
        ("/v1/agent/self", {"X-Consul-Token": ADMIN_TOKEN}),
        ("/v1/agent/self", ADMIN),
    ):
        assert (await fetch_consul(_node(), "GET", target, headers=headers, acl=True)).status == 200
    headers = {"X-Nomad-Token": ADMIN_TOKEN}
    assert (await fetch_consul(_node(), "GET", "/v1/agent/self", headers=headers, acl=True)).status == 403


@pytest.mark.slow
@pytest.mark.parametrize("rule", NATIVE_ROUTES)
async def test_native_routes_on_the_consul_listener_ignore_a_query_token(rule: str) -> None:
    for method, scope in NATIVE_ROUTES[rule].items():
        view = _node()
        before, lookups = snapshot(view), count_calls(view.node.tokens, "find")
        target = concrete(rule, "nobody") + f"?token={ADMIN_TOKEN}"
        asked_as = "HEAD" if rule in STREAMS and method == "GET" else method
        answer = await fetch_app(make_consul_app(view, acl=True), asked_as, target)
        assert lookups == [], "nor is it looked up"
        assert snapshot(view) == before
        if scope is not OPEN:
            assert answer.status == 401
        answer = await fetch_app(make_consul_app(view, acl=True), asked_as, target, {"X-Consul-Token": ADMIN_TOKEN})
        assert _is_allowed(answer), "the header counts"


async def test_consul_anonymous_token_counts_as_no_token() -> None:
    for headers in ({}, {"X-Consul-Token": "anonymous"}):
        answer = await fetch_app(make_consul_app(_node(), acl=True), "GET", "/v1/catalog/nodes", headers)
        assert (answer.status, answer.text) == (403, "Permission denied")
    answer = await fetch_app(make_consul_app(_node(), acl=True), "GET", "/v1/agent/self?token=anonymous")
    assert (answer.status, answer.text) == (403, "Permission denied")


async def test_consul_leave_requires_admin_even_without_acls() -> None:
    view = _node()
    answer = await fetch_consul(view, "PUT", "/v1/agent/leave")
    assert (answer.status, view.is_leaving) == (403, False)
    assert answer.text.startswith("Permission denied: ")
    assert "CONSUL_HTTP_TOKEN" in answer.text, "the answer names the variable of Consul's command line"
    answer = await fetch_consul(view, "PUT", f"/v1/agent/leave?token={ADMIN_TOKEN}")
    assert (answer.status, view.is_leaving) == (200, True)


@pytest.mark.parametrize("token", ["", WEAK_TOKEN])
async def test_reader_without_the_scope_is_rejected_instead_of_told_that_nothing_exists(token: str) -> None:
    view = MemoryNode()
    view.add_remote("n2", remote_service("db"))
    headers = _bearer(token) if token else {}
    for target in ("/v1/catalog/services", "/v1/health/service/db?passing", "/v1/health/service/db?index=99&wait=5m"):
        answer = await fetch_consul(view, "GET", target, headers=headers, acl=True)
        assert (answer.status, answer.text) == (403, "Permission denied")


@pytest.mark.parametrize(
    ("value", "expected"),
    [("Bearer T", "T"), ("bEaReR  T more", "T"), ("Basic T", ""), ("Bearer", ""), ("", ""), ("T", "")],
)
def test_bearer_token_parsing(value: str, expected: str) -> None:
    """The scheme `Bearer` is read in any case, and the first word after it is the token."""
    assert bearer_token(Headers({"Authorization": value})) == expected
    assert bearer_token(Headers({"Authorization": value}), b"token=Q") == expected


def test_nomad_token_header_takes_precedence() -> None:
    """X-Nomad-Token goes before Authorization; a blank one is ignored, and so is the query."""
    assert nomad_token(Headers({"X-Nomad-Token": " a ", "Authorization": "Bearer b"})) == "a"
    assert nomad_token(Headers({"X-Nomad-Token": "  ", "Authorization": "Bearer b"})) == "b"
    assert nomad_token(Headers(), b"token=Q") == ""


def test_native_routes_on_the_consul_listener_read_only_headers() -> None:
    """X-Consul-Token takes precedence over Authorization."""
    headers = Headers({"X-Consul-Token": " a ", "Authorization": "Bearer b"})
    assert consul_header_token(headers, b"token=q") == "a"
    assert consul_header_token(Headers({"Authorization": "Bearer b"}), b"token=q") == "b"
    assert consul_header_token(Headers(), b"token=q") == ""


def test_consul_token_order() -> None:
    """Consul's routes read the query, then X-Consul-Token, then Authorization; an empty token is ignored."""
    headers = Headers({"X-Consul-Token": " a ", "Authorization": "Bearer b"})
    assert consul_token(headers, b"dc=x&token=q%2Br&token=s") == "q+r"
    assert consul_token(headers, b"token=") == "a"
    assert consul_token(headers) == "a"
    assert consul_token(Headers({"X-Consul-Token": "  ", "Authorization": "Bearer b"}), b"token") == "b"
    assert consul_token(Headers({"X-Nomad-Token": "n"})) == ""
    with pytest.raises(InvalidRequest):
        consul_token(headers, b"token=%ff")
