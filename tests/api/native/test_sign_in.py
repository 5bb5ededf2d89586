"""Codes that a browser exchanges for a token."""

import json
from datetime import datetime

import pytest

from shoal.api.native import sign_in
from shoal.api.native.sign_in import CODES_MAX, TOKEN_LASTS_S, TOKEN_SCOPES
from tests.api.http_client import ADMIN, fetch_app, make_app
from tests.api.memory_node import (
    MemoryNode,
    id_of,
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
