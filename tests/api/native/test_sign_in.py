"""Codes that a browser exchanges for a token."""

import json
from datetime import datetime

import pytest
import trio
import trio.testing

from shoal.api.native import sign_in
from shoal.api.native.sign_in import CODES_MAX, TOKEN_LASTS_S, TOKEN_SCOPES
from shoal.node.runtime.host import wall_time
from tests.api.http_client import ADMIN, RawClient, fetch_app, make_app, serving
from tests.api.memory_node import (
    ADMIN_TOKEN,
    MemoryNode,
    id_of,
    remote_service,
)

CODES = "/v1/cluster/sign-in/codes"
EXCHANGE = "/v1/cluster/sign-in"


def _body(code: str) -> bytes:
    return json.dumps({"code": code}).encode()


async def test_code_is_exchanged_once_for_a_read_only_token() -> None:
    view = MemoryNode()
    app = make_app(view, acl=True)
    made = await fetch_app(app, "POST", CODES, ADMIN)
    assert (made.status, made.headers["cache-control"]) == (201, "no-store")
    answer = await fetch_app(app, "POST", EXCHANGE, body=_body(made.json["code"]))
    assert answer.status == 201
    tokens = (await fetch_app(app, "GET", "/v1/cluster/tokens", ADMIN)).json["tokens"]
    [token] = [token for token in tokens if token["id"] == id_of(answer.json["token"])]
    lasts = datetime.fromisoformat(token["expires_at"]) - datetime.fromisoformat(token["created_at"])
    assert (set(token["scopes"]), round(lasts.total_seconds())) == (set(TOKEN_SCOPES), TOKEN_LASTS_S)
    again = await fetch_app(app, "POST", EXCHANGE, body=_body(made.json["code"]))
    assert (again.status, again.json["code"]) == (401, "UNAUTHORIZED")


async def test_expired_evicted_or_unknown_code_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    app = make_app(MemoryNode(), acl=True)
    codes = [(await fetch_app(app, "POST", CODES, ADMIN)).json["code"] for _ in range(CODES_MAX + 1)]

    async def exchange(code: str) -> int:
        return (await fetch_app(app, "POST", EXCHANGE, body=_body(code))).status

    assert [await exchange(code) for code in (codes[0], "", "\ud800", codes[1])] == [401, 401, 400, 201]
    monkeypatch.setattr(sign_in, "CODE_LASTS_S", -1.0)
    old = (await fetch_app(app, "POST", CODES, ADMIN)).json["code"]
    assert await exchange(old) == 401


def _bearer(secret):
    return {"Authorization": f"Bearer {secret}"}


async def _issue_code(app, secret):
    return (await fetch_app(app, "POST", CODES, _bearer(secret))).json["code"]


async def _sign_in(app, secret):
    """Return the headers of a new session."""
    code = await _issue_code(app, secret)
    return _bearer((await fetch_app(app, "POST", EXCHANGE, body=_body(code))).json["token"])


async def _read_status(app, session):
    return (await fetch_app(app, "GET", "/v1/cluster/members", session)).status


@pytest.mark.parametrize("end", ["revocation", "unsaved revocation", "expiry"])
async def test_session_and_unused_codes_end_with_their_issuer(end):
    view = MemoryNode()
    app = make_app(view, acl=True)
    secret, issuer = await view.tokens.create("alice", ["admin"], 60)
    session, code = await _sign_in(app, secret), await _issue_code(app, secret)
    other_session, other_code = await _sign_in(app, ADMIN_TOKEN), await _issue_code(app, ADMIN_TOKEN)
    assert await _read_status(app, session) == 200

    if end == "expiry":
        view.node.tokens._now = lambda: wall_time() + 61
    else:
        view.fill_disk(end == "unsaved revocation")
        await fetch_app(app, "DELETE", f"/v1/cluster/tokens/{issuer.id}", ADMIN)
        view.fill_disk(False)

    assert [await _read_status(app, one) for one in (session, other_session)] == [401, 200]
    listed = (await fetch_app(app, "GET", "/v1/cluster/tokens", ADMIN)).json["tokens"]
    assert [one.get("revoked", False) for one in listed if one["name"] == "page"] == [True, False]
    exchanges = [await fetch_app(app, "POST", EXCHANGE, body=_body(one)) for one in (code, other_code)]
    assert [one.status for one in exchanges] == [401, 201]


async def test_session_cannot_issue_a_code():
    app = make_app(MemoryNode(), acl=True)
    assert (await fetch_app(app, "POST", CODES, await _sign_in(app, ADMIN_TOKEN))).status == 403


async def test_blocking_query_of_a_session_returns_nothing_after_its_issuer_is_revoked():
    view = MemoryNode()
    app = make_app(view, acl=True)
    secret, issuer = await view.tokens.create("alice", ["admin"], None)
    session = await _sign_in(app, secret)
    index = (await fetch_app(app, "GET", "/v1/cluster/services", session)).json["index"]

    async def revoke_and_change():
        await trio.testing.wait_all_tasks_blocked(0.01)
        await view.tokens.revoke(issuer.id)
        view.add_remote("n2", remote_service("web"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(revoke_and_change)
        assert (await fetch_app(app, "GET", f"/v1/cluster/services?index={index}&wait=10s", session)).status == 401


async def test_stream_of_a_session_ends_when_its_issuer_is_revoked():
    view = MemoryNode()
    app = make_app(view, acl=True)
    secret, issuer = await view.tokens.create("alice", ["admin"], None)
    authorization = (await _sign_in(app, secret))["Authorization"]
    head = f"GET /v1/cluster/events HTTP/1.1\r\nHost: localhost\r\nAuthorization: {authorization}\r\n\r\n"
    async with serving(app) as address, (client := await RawClient.connect(address)).stream:
        await client.send(head.encode())
        await client.read_until(b"retry:")
        await view.tokens.revoke(issuer.id)
        view.add_member(9)
        await client.read_until(b"event: ")
        assert await client.read_until(b"\n") == b"end\n"
