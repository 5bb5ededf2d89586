"""The license over HTTP."""

from base64 import b64encode

import pytest

from tests.api.http_client import ADMIN, fetch
from tests.api.memory_node import MemoryNode
from tests.support.licenses import ISSUER, make_license

LICENSE = make_license(expires_at_ms=4_102_444_800_500)
RENEWAL = make_license(1, max_nodes=2, expires_at_ms=None)


@pytest.fixture
async def view(tmp_path) -> MemoryNode:
    """Return a node that runs under a license."""
    (tmp_path / "license").write_text(LICENSE.text)
    return MemoryNode(license=tmp_path / "license")


async def test_open_license_is_null() -> None:
    answer = await fetch(MemoryNode(), "GET", "/v1/cluster/license")
    assert (answer.status, answer.json) == (200, {"license": None})


async def test_license_is_shown_with_seats_and_warnings(view) -> None:
    assert (await fetch(view, "GET", "/v1/cluster/license")).json["license"] == {
        "license_id": "acme",
        "identity": LICENSE.identity,
        "issuer": b64encode(ISSUER.public_key).decode(),
        "max_nodes": 5,
        "issued_at": "2026-09-21T14:13:20.000Z",
        "expires_at": "2100-01-01T00:00:00.500Z",
        "seats_taken": 3,
        "warnings": [],
    }


async def test_license_renewed(view) -> None:
    """The response has the same fields as the GET. A license that never expires has null there."""
    answer = await fetch(view, "PUT", "/v1/cluster/license", ADMIN, RENEWAL.text.encode() + b"\n ")
    shown = answer.json["license"]
    assert (answer.status, shown["max_nodes"], shown["expires_at"], len(shown["warnings"])) == (200, 2, None, 1)
    assert (await fetch(view, "GET", "/v1/cluster/license?pretty")).json == answer.json


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        (b"", "the body is empty"),
        (b" \n", "the body is empty"),
        (b"renewal \xff", "not UTF-8"),
        (RENEWAL.text.replace('"eyJsa', '"eyJsb').encode(), "damaged or was edited"),
    ],
)
async def test_rejected_renewal_changes_nothing(view, body: bytes, sentence: str) -> None:
    answer = await fetch(view, "PUT", "/v1/cluster/license", ADMIN, body)
    assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")
    assert sentence in answer.json["error"]
    assert view.node.licensing.current == LICENSE


async def test_renewal_fails_if_it_cannot_be_stored(view) -> None:
    view.fill_disk()
    answer = await fetch(view, "PUT", "/v1/cluster/license", ADMIN, RENEWAL.text.encode())
    assert (answer.status, answer.json["code"]) == (500, "NOT_STORED")
    assert view.node.licensing.current == LICENSE


async def test_license_is_renewed_by_an_admin_only(view) -> None:
    """Without a token a renewal is 401, and its body is not read."""
    assert (await fetch(view, "PUT", "/v1/cluster/license", body=RENEWAL.text.encode())).status == 401
    assert view.node.licensing.current == LICENSE
