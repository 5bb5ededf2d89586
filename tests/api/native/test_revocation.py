"""Revocations over HTTP: listed, signed here, applied from elsewhere; and the rotation of the key."""

import json
from base64 import b64encode
from datetime import datetime
from typing import Any
from unittest.mock import ANY, AsyncMock

import pytest
import trio

from shoal.api.native.revocation import STATEMENT_TEXT_MAX
from shoal.node.clock import unix_ms
from shoal.protocol.license.signing_key import format_public_key
from shoal.protocol.rekey.rotation import RotationIncomplete
from shoal.protocol.status import Status
from shoal.protocol.wire.statement import encode_revocation
from tests.api.http_client import ADMIN, fetch, fetch_app, make_app
from tests.api.memory_node import (
    MemoryNode,
    identity,
    member_id,
    sign,
)
from tests.api.observe import snapshot

PATH = "/v1/cluster/revocations"
ROTATE = "/v1/cluster/keys/rotate"


def _body(**fields: Any) -> bytes:
    return json.dumps(fields).encode()


async def test_revocation_is_returned_and_listed() -> None:
    """The response is the revocation in effect. A reinstatement replaces it."""
    view = MemoryNode()
    app = make_app(view)
    assert (await fetch_app(app, "GET", PATH)).json == {"revocations": []}
    answer = await fetch_app(app, "POST", PATH, ADMIN, _body(id=member_id(2), revoked=True))
    shown = answer.json
    assert (answer.status, shown["id"], shown["revoked"], shown["issuer"]) == (200, member_id(2), True, member_id(1))
    assert datetime.fromisoformat(shown["at"]).timestamp() == pytest.approx(shown["version"] / 1000, abs=0.002)
    assert (await fetch_app(app, "GET", PATH)).json == {"revocations": [shown]}
    reinstated = (await fetch_app(app, "POST", PATH, ADMIN, _body(id=member_id(2), revoked=False))).json
    assert not reinstated["revoked"]
    assert (await fetch_app(app, "GET", PATH)).json == {"revocations": [reinstated]}


def _signed_by_n3() -> bytes:
    body = encode_revocation(identity(3).id, identity(3).public_key, identity(2).id, unix_ms(), revoked=True)
    return _body(statement=b64encode(sign(3, body)).decode())


async def test_statement_signed_elsewhere_is_applied() -> None:
    """A statement that another member signed takes effect; one that the node rejects is 400."""
    view = MemoryNode()
    answer = await fetch(view, "POST", PATH, ADMIN, _signed_by_n3())
    assert (answer.status, answer.json["issuer"]) == (200, member_id(3))
    assert view.node.membership.revocations.is_revoked(identity(2).id)
    empty = await fetch(view, "POST", PATH, ADMIN, _body(statement=""))
    assert (empty.status, empty.json["code"]) == (400, "INVALID_REQUEST")


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{}",
        b"[]",
        b"nonsense",
        _body(id=member_id(2)),
        _body(revoked=True),
        _body(id=member_id(2), revoked="true"),
        _body(id=member_id(2), revoked=1),
        _body(id=5, revoked=True),
        _body(id=member_id(2), revoked=None),
        _body(id=member_id(2), revoked=True, statement="AAAA"),
        _body(id=member_id(2), statement="AAAA"),
        _body(id=member_id(2), revoked=True, reason="x"),
        _body(statement="!"),
        _body(statement="AAA"),
        _body(statement="\u00e9AAA"),
        _body(statement="AAAA\n"),
        _body(statement="A" * (STATEMENT_TEXT_MAX + 4)),
        b'{"statement": "\xff"}',
    ],
    ids=lambda body: ascii(body[:40]),
)
async def test_malformed_revocation_is_rejected(body: bytes) -> None:
    """A malformed body is 400 in one line, and the node is not called."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "POST", PATH, ADMIN, body)
    assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")
    assert "\n" not in answer.text
    assert snapshot(view) == before


async def test_node_errors_have_distinct_statuses() -> None:
    """A node that has left, needs the operator's key or cannot write says so with its own status and code."""
    left, full, body = MemoryNode(), MemoryNode(), _body(id=member_id(2), revoked=True)
    operated = MemoryNode(revocation_operator_key=format_public_key(identity(9).public_key))
    left.set_status(1, Status.LEFT)
    full.fill_disk()
    for view, sent, expected in (
        (left, body, (409, "NOT_ACTIVE")),
        (left, _signed_by_n3(), (409, "NOT_ACTIVE")),
        (operated, body, (422, "OPERATOR_KEY_REQUIRED")),
        (full, body, (500, "NOT_STORED")),
        (full, _signed_by_n3(), (500, "NOT_STORED")),
    ):
        answer = await fetch(view, "POST", PATH, ADMIN, sent)
        assert (answer.status, answer.json["code"]) == expected


async def test_key_is_rotated() -> None:
    """The response has the new key, the retired ones, and the members that did not get the new one."""
    view = MemoryNode(2)
    view.set_status(2, Status.FAILED)
    old = view.node.driver.keyring.primary.hex()
    answer = await fetch(view, "POST", ROTATE, ADMIN)
    new = view.node.driver.keyring.primary.hex()
    assert (answer.status, answer.json) == (
        200,
        {
            "key": new,
            "retired": [old],
            "added": [],
            "missing": [],
            "away": ["n2"],
            "left_out": [],
            "reaped": [],
            "summary": ANY,
        },
    )
    too_many = b'{"statements": ' + b'["' + b'","' * 16 + b'"]}'
    for body in (b'{"statements": ["?"]}', b'{"statements": ["YQ=="]}', b'{"statement": "YQ=="}', too_many):
        assert (await fetch(view, "POST", ROTATE, ADMIN, body=body)).status == 400


async def test_incomplete_rotation_is_a_conflict() -> None:
    view = MemoryNode()
    view.node.keyring.rotate = AsyncMock(side_effect=RotationIncomplete("n2 did not show the new key"))
    answer = await fetch(view, "POST", ROTATE, ADMIN)
    assert (answer.status, answer.json["code"]) == (409, "ROTATION_INCOMPLETE")


@pytest.mark.slow
async def test_revocation_completes_despite_cancellation() -> None:
    view = MemoryNode(2)
    begun, proceed, revoke = trio.Event(), trio.Event(), view.node.revoker.revoke

    async def slow(*arguments, **named):
        begun.set()
        await proceed.wait()
        return await revoke(*arguments, **named)

    view.node.revoker.revoke = slow
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetch, view, "POST", PATH, ADMIN, _body(id=member_id(2), revoked=True))
        await begun.wait()
        nursery.cancel_scope.cancel()
        proceed.set()
    assert view.node.membership.revocations.is_revoked(identity(2).id)
