"""Tokens over HTTP: created, listed, revoked."""

import json
import time
from datetime import datetime

import pytest
import trio

from shoal.api.facade.tokens import Scope
from tests.api.http_client import ADMIN, fetch, fetch_app, make_app
from tests.api.memory_node import (
    ADMIN_ID,
    DISK_FULL,
    MemoryNode,
    id_of,
    token_of,
)
from tests.api.observe import snapshot

ROUTE = "/v1/cluster/tokens"
READER_ID = id_of(token_of(Scope.NODE_READ))


def _body(**fields: object) -> bytes:
    return json.dumps({"name": "ci", "scopes": ["node:read"]} | fields).encode()


async def test_token_is_created() -> None:
    """A new token is 201 with its secret; times are RFC 3339 in UTC, and the response must not be cached."""
    view = MemoryNode()
    answer = await fetch(view, "POST", ROUTE, ADMIN, _body(scopes=["node:read", "peers.write"], expires_in="1h30m"))
    assert answer.status == 201
    assert answer.headers["cache-control"] == "no-store"
    made = answer.json
    lasts = datetime.fromisoformat(made.pop("expires_at")) - datetime.fromisoformat(made.pop("created_at"))
    assert round(lasts.total_seconds()) == 5400
    secret = made.pop("token")
    assert made == {"id": id_of(secret), "name": "ci", "scopes": ["node:read", "peers.write"]}
    assert (await fetch(view, "GET", "/v1/cluster/members", {"X-Nomad-Token": secret}, acl=True)).status == 200


@pytest.mark.parametrize("fields", [{}, {"expires_in": None}])
async def test_token_without_an_expiry_never_expires(fields: dict[str, object]) -> None:
    view = MemoryNode()
    answer = await fetch(view, "POST", ROUTE, ADMIN, _body(**fields))
    assert (answer.status, answer.json["expires_at"]) == (201, None)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{}",
        b"[]",
        b"nonsense",
        b'{"name": "ci"}',
        b'{"scopes": ["node:read"]}',
        _body(name=5),
        _body(name=None),
        _body(scopes="node:read"),
        _body(scopes=[5]),
        _body(scopes=["node:raed"]),
        _body(expires_in=3600),
        _body(expires_in="7w"),
        _body(expires_in="1m30"),
        _body(expires_in=""),
        _body(expires="1h"),
        b'{"name": "\xff", "scopes": []}',
    ],
)
async def test_malformed_request_creates_no_token(body: bytes) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "POST", ROUTE, ADMIN, body)
    assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")
    assert snapshot(view) == before


async def test_tokens_are_listed_without_secrets(monkeypatch) -> None:
    """Expired tokens are marked."""
    view = MemoryNode()
    secret = view.add_token(Scope.NODE_READ, expires_in_s=60.0)
    later = time.time() + 120
    monkeypatch.setattr(time, "time", lambda: later)
    answer = await fetch(view, "GET", ROUTE, ADMIN)
    assert secret not in answer.text
    first, *_, last = answer.json["tokens"]
    assert first.pop("last_used_at") is not None
    assert first == {
        "id": ADMIN_ID,
        "name": "admin.token",
        "scopes": ["admin"],
        "created_at": "2025-11-13T02:13:20.000Z",
        "expires_at": None,
        "expired": False,
    }
    assert (last["id"], last["last_used_at"], last["expired"]) == (id_of(secret), None, True)


async def test_token_can_be_revoked_once() -> None:
    view = MemoryNode()
    app = make_app(view)
    answer = await fetch_app(app, "DELETE", f"{ROUTE}/{READER_ID}", ADMIN)
    assert (answer.status, answer.json) == (200, {"revoked": READER_ID})
    again = await fetch_app(app, "DELETE", f"{ROUTE}/{READER_ID}", ADMIN)
    assert (again.status, again.json["code"]) == (404, "NOT_FOUND")


@pytest.mark.parametrize("id", ["nobody", "%00", "%ff", "x" * 500])
async def test_unknown_token_id_is_not_echoed(id: str) -> None:
    """The user may have passed a secret by mistake."""
    answer = await fetch(MemoryNode(), "DELETE", f"{ROUTE}/{id}", ADMIN)
    assert (answer.status, answer.json["code"]) == (404, "NOT_FOUND")
    assert id not in answer.text


async def test_revoking_the_last_admin_token_returns_409() -> None:
    view = MemoryNode()
    view.forget_token(token_of(Scope.ADMIN))
    answer = await fetch(view, "DELETE", f"{ROUTE}/{ADMIN_ID}", ADMIN)
    assert (answer.status, answer.json["code"]) == (409, "LAST_ADMIN_TOKEN")


@pytest.mark.slow
async def test_failed_token_write_returns_500_without_a_secret() -> None:
    view = MemoryNode()
    view.fill_disk()
    answer = await fetch(view, "POST", ROUTE, ADMIN, _body())
    assert (answer.status, answer.json) == (500, {"error": DISK_FULL, "code": "NOT_STORED"})


@pytest.mark.parametrize(("method", "target"), [("POST", ROUTE), ("DELETE", f"{ROUTE}/{READER_ID}")])
async def test_token_change_completes_despite_a_disconnect(method: str, target: str) -> None:
    view = MemoryNode()
    begun, proceed, ended = trio.Event(), trio.Event(), trio.Event()
    act = view.node.tokens.create if method == "POST" else view.node.tokens.revoke

    async def slow(*arguments: object) -> object:
        begun.set()
        await proceed.wait()
        result = await act(*arguments)  # type: ignore[arg-type]
        ended.set()
        return result

    setattr(view.node.tokens, "create" if method == "POST" else "revoke", slow)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetch, view, method, target, ADMIN, _body())
        await begun.wait()
        nursery.cancel_scope.cancel()
        proceed.set()
    assert ended.is_set()
