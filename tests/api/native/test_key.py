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


async def test_keys_listed() -> None:
    """The list has the ids of the keys and how many members have shown each, never a key."""
    view = MemoryNode()
    primary = view.node.driver.keyring.primary.hex()
    answer = (await fetch(view, "GET", KEYS, ADMIN)).json
    assert answer == {"keys": [{"id": primary, "state": "primary", "shown_count": 1, "member_count": 3}]}


@pytest.mark.parametrize("body", [b"", b"  ", b"{}", b'{"key": null}'])
async def test_key_made(body: bytes) -> None:
    """Without a key in the body the node makes one."""
    view = MemoryNode()
    answer = await fetch(view, "POST", KEYS, ADMIN, body)
    assert (answer.status, (await _states(view))[answer.json["id"]]) == (201, "held")


async def test_key_given() -> None:
    """A given key is added, and not repeated in the answer."""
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
async def test_key_refused(body: bytes) -> None:
    """A body that is not 32 bytes in base64 is 400."""
    view = MemoryNode()
    before = snapshot(view)
    assert (await fetch(view, "POST", "/v1/cluster/keys", ADMIN, body)).status == 400
    assert snapshot(view) == before


async def test_key_used(autojump_clock) -> None:
    """A key that not all members have shown is refused, unless `force` is set."""
    view = MemoryNode()
    id = (await fetch(view, "POST", KEYS, ADMIN)).json["id"]
    refused = await fetch(view, "POST", f"{KEYS}/{id}/use", ADMIN)
    assert (refused.status, "n3" in refused.json["error"], (await _states(view))[id]) == (400, True, "held")
    forced = await fetch(view, "POST", f"{KEYS}/{id}/use?force=True", ADMIN)
    assert forced.json["state"] == (await _states(view))[id] == "primary"


async def test_key_retired() -> None:
    """A key that is not in use is retired; the one in use is refused."""
    view = MemoryNode(1)
    [primary] = await _states(view)
    id = (await fetch(view, "POST", KEYS, ADMIN)).json["id"]
    assert (await fetch(view, "POST", f"{KEYS}/{id}/retire", ADMIN)).json == {"retired": id}
    assert (await fetch(view, "POST", f"{KEYS}/{primary}/retire", ADMIN)).status == 400
    assert list(await _states(view)) == [primary]


@pytest.mark.parametrize("verb", ["use", "retire"])
async def test_key_unknown(verb: str) -> None:
    """An unknown key id is 404."""
    answer = await fetch(MemoryNode(), "POST", f"/v1/cluster/keys/%ffnope/{verb}", ADMIN)
    assert (answer.status, answer.json["code"]) == (404, "NOT_FOUND")
