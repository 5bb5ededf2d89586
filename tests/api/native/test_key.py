"""Rotation of the cluster keys over HTTP."""

import base64

import pytest

from tests.api.http_client import ADMIN, fetch
from tests.api.memory_node import (
    MemoryNode,
)
from tests.api.observe import snapshot

KEYS = "/v1/cluster/keys"


async def _states(view):
    return {key["id"]: key["state"] for key in (await fetch(view, "GET", KEYS, ADMIN)).json["keys"]}


async def test_key_list_has_ids_and_counts_but_no_secrets() -> None:
    view = MemoryNode()
    primary = view.node.driver.keyring.primary.hex()
    answer = (await fetch(view, "GET", KEYS, ADMIN)).json
    assert answer == {
        "keys": [{"id": primary, "state": "primary", "shown_count": 1, "member_count": 3}],
        "version": view.node.driver.keyring.primary_stamp,
    }


@pytest.mark.parametrize("body", [b"", b"  ", b"{}", b'{"key": null}'])
async def test_key_is_generated_if_omitted(body: bytes) -> None:
    view = MemoryNode()
    answer = await fetch(view, "POST", KEYS, ADMIN, body)
    assert (answer.status, (await _states(view))[answer.json["id"]]) == (201, "held")


async def test_given_key_is_added_and_not_echoed() -> None:
    view = MemoryNode()
    text = base64.b64encode(b"x" * 32).decode()
    answer = await fetch(view, "POST", KEYS, ADMIN, f'{{"key": "{text}"}}'.encode())
    assert answer.status == 201
    assert text not in answer.text
    assert view.node.driver.keyring.key_for(bytes.fromhex(answer.json["id"])) == b"x" * 32


@pytest.mark.parametrize(
    "body",
    [
        b'{"key": "?"}',
        b'{"key": "aGk="}',
        b'{"key": ""}',
        b'{"key": 5}',
        b'{"Key": "aGk="}',
        b"nonsense",
        b'{"key": "\xc3\xa4"}',
    ],
)
async def test_malformed_key_returns_400(body: bytes) -> None:
    view = MemoryNode()
    before = snapshot(view)
    assert (await fetch(view, "POST", "/v1/cluster/keys", ADMIN, body)).status == 400
    assert snapshot(view) == before


async def test_using_an_unconfirmed_key_requires_force(autojump_clock) -> None:
    view = MemoryNode()
    id = (await fetch(view, "POST", KEYS, ADMIN)).json["id"]
    refused = await fetch(view, "POST", f"{KEYS}/{id}/use", ADMIN)
    assert (refused.status, "n3" in refused.json["error"], (await _states(view))[id]) == (400, True, "held")
    forced = await fetch(view, "POST", f"{KEYS}/{id}/use?force=True", ADMIN)
    assert forced.json["state"] == (await _states(view))[id] == "primary"


async def test_only_an_unused_key_can_be_retired() -> None:
    view = MemoryNode(1)
    [primary] = await _states(view)
    id = (await fetch(view, "POST", KEYS, ADMIN)).json["id"]
    assert (await fetch(view, "POST", f"{KEYS}/{id}/retire", ADMIN)).json == {"retired": id}
    assert (await fetch(view, "POST", f"{KEYS}/{primary}/retire", ADMIN)).status == 400
    assert list(await _states(view)) == [primary]


@pytest.mark.parametrize("verb", ["use", "retire"])
async def test_unknown_key_returns_404(verb: str) -> None:
    answer = await fetch(MemoryNode(), "POST", f"/v1/cluster/keys/%ffnope/{verb}", ADMIN)
    assert (answer.status, answer.json["code"]) == (404, "NOT_FOUND")
