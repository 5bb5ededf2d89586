"""The Peers API: its responses, its errors, and the order of its checks."""

import json
import time
from base64 import b64encode
from datetime import datetime
from typing import Any
from unittest.mock import AsyncMock

import pytest

from shoal.api.facade.tokens import Scope
from shoal.node.cluster.attempt import Attempt
from shoal.protocol.refusal import Refusal
from tests.api.http_client import ADMIN, HttpResponse, fetch, fetch_app, make_app
from tests.api.memory_node import ADMIN_TOKEN, WEAK_TOKEN, MemoryNode, identity, member_id, token_of, token_without
from tests.api.observe import count_calls, snapshot

PEERS = "/v1/peers"
UNKNOWN = member_id(77)
SECOND = {
    "id": member_id(2),
    "name": "n2",
    "public_key": b64encode(identity(2).public_key).decode(),
    "is_local": False,
    "address": "127.0.0.1:4648",
    "created_at": "2025-11-13T02:13:20Z",
}


def _bearer(token: str, scheme: str = "Bearer") -> dict[str, str]:
    return {"Authorization": f"{scheme} {token}"}


def _code(answer: HttpResponse) -> tuple[int, str]:
    assert answer.headers["content-type"] == "application/json"
    assert set(answer.json) == {"error", "code"}
    return answer.status, answer.json["code"]


def _body(**fields: Any) -> bytes:
    return json.dumps(fields).encode()


# --- looking ----------------------------------------------------------------------------------------


async def test_peers_are_listed_as_the_node_orders_them() -> None:
    """Peers are listed in the node's order, each with six fields; bytes are base64, times have seconds."""
    answer = await fetch(MemoryNode(), "GET", PEERS, ADMIN)
    assert (answer.status, answer.headers["content-type"]) == (200, "application/json")
    assert [peer["id"] for peer in answer.json] == [member_id(1), member_id(2), member_id(3)]
    assert answer.json[1] == SECOND


@pytest.mark.parametrize(
    ("query", "numbers"),
    [
        ("", [1, 2, 3]),
        ("?unknown=x", [1, 2, 3]),
        *((f"?is_local={text}", [1]) for text in ("1", "t", "T", "TRUE", "true", "True")),
        *((f"?is_local={text}", [2, 3]) for text in ("0", "f", "F", "FALSE", "false", "False")),
        ("?is_local=true&is_local=false", [1]),
    ],
)
async def test_peers_are_filtered_by_is_local(query: str, numbers: list[int]) -> None:
    """`is_local` accepts all of Go's booleans; the first value counts, unknown parameters are ignored."""
    answer = await fetch(MemoryNode(), "GET", PEERS + query, ADMIN)
    assert [peer["id"] for peer in answer.json] == [member_id(number) for number in numbers]


@pytest.mark.parametrize("text", ["", "yes", "tRUE", "2", "-1", "%00", "%20true", "null", "x" * 900])
async def test_invalid_is_local_returns_400(text: str) -> None:
    answer = await fetch(MemoryNode(), "GET", f"{PEERS}?is_local={text}", ADMIN)
    assert _code(answer) == (400, "INVALID_REQUEST")
    assert "is_local" in answer.json["error"]
    assert len(answer.body) < 250


async def test_peers_are_encoded_once_per_change() -> None:
    """Each filter, and `pretty`, has its own cached response until a peer is renamed."""
    view = MemoryNode()
    app, listings = make_app(view), count_calls(view.peers, "list")
    for query in ("", "?is_local=true", "?is_local=false", "?pretty", ""):
        await fetch_app(app, "GET", PEERS + query, ADMIN)
    assert len(listings) == 4
    await view.peers.rename(member_id(2), "Rack 3")
    listed = [(await fetch_app(app, "GET", PEERS + query, ADMIN)).json for query in ("", "?is_local=false")]
    assert [peers[-2]["name"] for peers in listed] == ["Rack 3", "Rack 3"]


async def test_peer_is_shown() -> None:
    """A peer is shown by its ID; `pretty` indents."""
    assert (await fetch(MemoryNode(), "GET", f"{PEERS}/{member_id(2)}", ADMIN)).json == SECOND
    pretty = await fetch(MemoryNode(), "GET", f"{PEERS}/{member_id(2)}?pretty", ADMIN)
    assert pretty.json == SECOND
    assert "\n    " in pretty.text


@pytest.mark.parametrize(
    "shape", [UNKNOWN, "n2", "a/b", "a%2Fb", "%00", "%ff", "%F0%9F%90%9F", "%2F", "%2F%2F", "self/", "x" * 5_000, ""]
)
@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
async def test_malformed_id_returns_404_without_being_echoed(method: str, shape: str) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, method, f"{PEERS}/{shape}", ADMIN, _body(name="x"))
    assert _code(answer) == (404, "NOT_FOUND")
    assert len(answer.body) < 150
    assert snapshot(view) == before


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
async def test_trailing_slash_returns_404_with_a_hint(method: str) -> None:
    view = MemoryNode()
    answer = await fetch(view, method, f"{PEERS}/{member_id(2)}/", ADMIN, _body(name="x"))
    assert _code(answer) == (404, "NOT_FOUND")
    assert "remove the trailing slash" in answer.json["error"]


# --- adding -----------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("content_type", ["application/json", "text/plain", "application/x-www-form-urlencoded", ""])
async def test_peer_is_added_regardless_of_content_type(content_type: str) -> None:
    """A new peer is 201 whatever the Content-Type; other fields of the body are ignored."""
    view = MemoryNode()
    body = _body(address="127.0.0.1:4655", name="x", is_local=5)
    answer = await fetch(view, "POST", PEERS, ADMIN | {"Content-Type": content_type}, body)
    assert (answer.status, answer.json["id"], answer.json["address"]) == (201, member_id(9), "127.0.0.1:4655")
    assert view.members.named("n9")


@pytest.mark.parametrize(
    "body",
    [b"", b" \n", b"{}", b"[]", b"null", b"7", b"x", b'{"address"', b'{"address": null}', b'{"address": 7}',
     b'{"address": {}}', b'{"address": ["127.0.0.1:1"]}', b'{"address": "\xff"}', b'{"address": "\\ud800"}',
     b"[" * 200_000, b'{"ADDRESS": "127.0.0.1:1"}', b'{"address": "nowhere"}'],
    ids=lambda body: ascii(body[:20]),
)  # fmt: skip
async def test_add_without_an_address_is_rejected(body: bytes) -> None:
    """A body without an address is 400 in one line, and the node is not called."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "POST", PEERS, ADMIN, body)
    assert _code(answer) == (400, "INVALID_REQUEST")
    assert "\n" not in answer.text
    assert snapshot(view) == before


@pytest.mark.parametrize(
    ("refusal", "code"),
    [
        (None, "HANDSHAKE_FAILED"),
        (Refusal.NODE_LIMIT, "NODE_LIMIT_EXCEEDED"),
        (Refusal.LICENSE_MISMATCH, "LICENSE_MISMATCH"),
        (Refusal.LICENSE_EXPIRED, "LICENSE_EXPIRED"),
        (Refusal.NAME_IN_USE, "NAME_IN_USE"),
        (Refusal.ID_IN_USE, "ID_IN_USE"),
    ],
)
async def test_rejected_handshake_has_a_code(refusal: Refusal | None, code: str) -> None:
    view = MemoryNode()
    view.node.caller.invite = AsyncMock(return_value=Attempt(refusal=refusal, reason="for a reason"))
    answer = await fetch(view, "POST", PEERS, ADMIN, _body(address="127.0.0.1:4655"))
    assert _code(answer) == (422, code)
    assert "127.0.0.1:4655" in answer.json["error"]


async def test_member_cannot_be_added_again_and_a_full_disk_is_reported() -> None:
    view = MemoryNode()
    assert _code(await fetch(view, "POST", PEERS, ADMIN, _body(address=SECOND["address"]))) == (409, "ALREADY_EXISTS")
    view.fill_disk()
    assert _code(await fetch(view, "POST", PEERS, ADMIN, _body(address="127.0.0.1:4655"))) == (500, "NOT_STORED")


# --- naming, deleting, leaving ----------------------------------------------------------------------


@pytest.mark.parametrize(("name", "shown"), [("Räck 3 🐟", "Räck 3 🐟"), ("", "n2"), (" ", " ")])
async def test_peer_is_renamed(name: str, shown: str) -> None:
    """A renamed peer is 200 with the peer; other fields of the body change nothing."""
    view = MemoryNode()
    body = _body(name=name, id="x", is_local=True, address=5)
    answer = await fetch(view, "PUT", f"{PEERS}/{member_id(2)}", ADMIN, body)
    assert (answer.status, answer.json) == (200, SECOND | {"name": shown})
    assert view.peers.get(member_id(2))["name"] == shown


@pytest.mark.parametrize("body", [b"", b"{}", b'{"address": "x"}', b'{"name": null}'])
async def test_missing_or_null_name_leaves_the_peer_unchanged(body: bytes) -> None:
    view = MemoryNode()
    before = snapshot(view)
    assert (await fetch(view, "PUT", f"{PEERS}/{member_id(2)}", ADMIN, body)).json == SECOND
    assert snapshot(view) == before


@pytest.mark.parametrize("body", [b'{"name": 5}', b'{"name": ["x"]}', b"[]", b"x", b'{"name": "\xff"}'])
async def test_name_of_a_wrong_type_is_rejected(body: bytes) -> None:
    """A name of a wrong type is 400 for a known peer; an unknown one is 404 whatever the body."""
    view = MemoryNode()
    before = snapshot(view)
    assert _code(await fetch(view, "PUT", f"{PEERS}/{member_id(2)}", ADMIN, body)) == (400, "INVALID_REQUEST")
    assert _code(await fetch(view, "PUT", f"{PEERS}/{UNKNOWN}", ADMIN, body)) == (404, "NOT_FOUND")
    assert snapshot(view) == before


async def test_peer_is_deleted_once() -> None:
    """A deleted peer is 404 afterwards; the local one cannot be deleted."""
    view = MemoryNode()
    app = make_app(view)
    answer = await fetch_app(app, "DELETE", f"{PEERS}/{member_id(2)}", ADMIN)
    assert (answer.status, answer.json) == (200, {"deleted": True})
    assert _code(await fetch_app(app, "DELETE", f"{PEERS}/{member_id(2)}", ADMIN)) == (404, "NOT_FOUND")
    local = await fetch_app(app, "DELETE", f"{PEERS}/{member_id(1)}", ADMIN)
    assert _code(local) == (422, "CANNOT_DELETE_LOCAL")
    assert "/v1/peers/self" in local.json["error"]
    assert [(one.subject, one.revoked) for one in view.peers.revocations()] == [(identity(2).id, True)]


async def test_self_leaves() -> None:
    """DELETE /v1/peers/self leaves, and responses with the last incarnation and its time; other methods are 404."""
    view = MemoryNode()
    answer = await fetch(view, "DELETE", f"{PEERS}/self", ADMIN)
    assert (answer.status, answer.json["peer_id"], answer.json["is_active"]) == (200, member_id(1), False)
    assert answer.json["version"] == view.members.local().incarnation
    assert abs(datetime.fromisoformat(answer.json["deactivated_at"]).timestamp() - time.time()) < 60
    assert view.is_leaving
    for method in ("GET", "PUT"):
        assert _code(await fetch(view, method, f"{PEERS}/self", ADMIN)) == (404, "NOT_FOUND")


# --- rights -----------------------------------------------------------------------------------------

ROUTES = [
    ("GET", PEERS, Scope.PEERS_READ),
    ("GET", f"{PEERS}/{member_id(2)}", Scope.PEERS_READ),
    ("GET", f"{PEERS}/{UNKNOWN}", Scope.PEERS_READ),
    ("POST", PEERS, Scope.PEERS_WRITE),
    ("PUT", f"{PEERS}/{member_id(2)}", Scope.PEERS_WRITE),
    ("PUT", f"{PEERS}/{UNKNOWN}", Scope.PEERS_WRITE),
    ("DELETE", f"{PEERS}/{member_id(2)}", Scope.PEERS_WRITE),
    ("DELETE", f"{PEERS}/{member_id(1)}", Scope.PEERS_WRITE),
    ("DELETE", f"{PEERS}/self", Scope.ADMIN),
]


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path", "scope"), ROUTES)
async def test_scope_is_checked_before_existence_and_body(method: str, path: str, scope: Scope) -> None:
    """An unknown token is 401, and a missing scope is 403."""
    for acl in (False, True):
        view = MemoryNode()
        before = snapshot(view)
        unknown: list[dict[str, str]] = [{}, _bearer("nobody"), _bearer(ADMIN_TOKEN, "Basic"), _bearer("x" * 600)]
        unknown += [{"X-Nomad-Token": ADMIN_TOKEN}, {"X-Consul-Token": ADMIN_TOKEN}]
        for headers in unknown:
            answer = await fetch(view, method, path, headers, b"nonsense", acl=acl)
            assert _code(answer) == (401, "UNAUTHORIZED"), headers
            assert answer.headers["www-authenticate"] == "Bearer"
        lacking = [WEAK_TOKEN, token_without(scope)]
        lacking += [token_of(other) for other in Scope if other not in (scope, Scope.ADMIN)]
        for token in lacking:
            assert _code(await fetch(view, method, path, _bearer(token), b"nonsense", acl=acl)) == (403, "FORBIDDEN"), (
                token
            )
        assert snapshot(view) == before
        for token in (token_of(scope), ADMIN_TOKEN):
            answer = await fetch(MemoryNode(), method, path, _bearer(token, "bEARER"), b"nonsense", acl=acl)
            assert answer.status not in (401, 403)


async def test_read_and_write_scopes_are_independent() -> None:
    write, read = _bearer(token_of(Scope.PEERS_WRITE)), _bearer(token_of(Scope.PEERS_READ))
    assert (await fetch(MemoryNode(), "GET", PEERS, write)).status == 403
    assert (await fetch(MemoryNode(), "DELETE", f"{PEERS}/{member_id(2)}", read)).status == 403
    assert (await fetch(MemoryNode(), "GET", PEERS, read)).status == 200
    assert (await fetch(MemoryNode(), "DELETE", f"{PEERS}/{member_id(2)}", write)).status == 200
