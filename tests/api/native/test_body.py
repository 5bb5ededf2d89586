"""Malformed bodies: each is rejected with a one-line error, with JSON type names."""

import json
import re
from typing import Any

import pytest

from shoal.api.http.body import JSON_TYPES, use_json_types
from tests.api.http_client import ADMIN, fetch, fetch_consul
from tests.api.memory_node import (
    MemoryNode,
    member_id,
)

BODIES: dict[tuple[str, str], dict[str, Any]] = {
    ("POST", "/v1/peers"): {"address": "127.0.0.1:1"},
    ("PUT", f"/v1/peers/{member_id(2)}"): {"name": "x"},
    ("PUT", "/v1/cluster/tags"): {"set": {"a": "b"}, "delete": ["c"]},
    ("POST", "/v1/cluster/keys"): {"key": "AAAA"},
    ("POST", "/v1/cluster/tokens"): {"name": "x", "scopes": ["admin"], "expires_in": "1h"},
    ("POST", "/v1/cluster/revocations"): {"id": member_id(2), "revoked": True, "statement": None},
    ("PUT", "/v1/cluster/license"): {"license": "x"},
}
"""Every route that reads a body, with all its fields."""

VALUES: tuple[Any, ...] = (None, True, 7, 1.5, "text", [], [None], [7], {}, {"k": None}, {"k": 7})
CASES = [
    (method, path, body)
    for (method, path), fields in BODIES.items()
    for body in (
        *(value for value in VALUES if not isinstance(value, dict)),
        *({**fields, name: value} for name in fields for value in VALUES),
    )
]

PYTHON_WORD = re.compile(r"\b(str|int|float|bool|dict|list|None|NoneType|tuple|True|False|Struct|msgspec)\b")


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path", "body"), CASES)
async def test_body_errors_use_json_type_names(method: str, path: str, body: Any) -> None:
    """No value of a wrong type puts a Python type into the response, or causes an internal error."""
    view = None
    for asked in (fetch, fetch_consul):
        view = view or MemoryNode()
        answer = await asked(view, method, path, headers=ADMIN, body=json.dumps(body).encode())
        assert answer.status != 500
        if answer.status == 400:
            assert not PYTHON_WORD.search(answer.json["error"].replace("`shoal peers list`", ""))
        else:
            view = None  # the request may have changed it


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        (b"[]", "invalid request body: expected `object`, got `array`"),
        (b"null", "invalid request body: expected `object`, got `null`"),
        (b'{"address": 7}', "invalid request body: expected `string`, got `number` - at `$.address`"),
        (b'{"address": {}}', "invalid request body: expected `string`, got `object` - at `$.address`"),
        (b"{}", "invalid request body: object missing required field `address`"),
    ],
)
async def test_body_error_names_the_field_and_both_types(body: bytes, sentence: str) -> None:
    answer = await fetch(MemoryNode(), "POST", "/v1/peers", headers=ADMIN, body=body)
    assert (answer.status, answer.json["error"]) == (400, sentence)


def test_field_named_like_a_python_type_is_quoted_unchanged() -> None:
    assert use_json_types("Object contains unknown field `str`") == "Object contains unknown field `str`"
    assert (
        use_json_types("Expected `str | None`, got `int` - at `$.int`")
        == "Expected `string | null`, got `number` - at `$.int`"
    )
    assert use_json_types("Expected `int | float`, got `str`") == "Expected `number`, got `string`"
    assert (
        use_json_types("Expected `int | null`, got `float` - at `$.weights[...]`")
        == "Expected `integer | null`, got `floating-point number` - at `$.weights[...]`"
    )
    assert not set(JSON_TYPES) & set(JSON_TYPES.values())
