"""How `shoal peers` reports error responses."""

from collections.abc import Sequence
from typing import Any

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.client.exchange import HttpClient
from shoal.client.response import Response

ADDRESS = "10.0.0.2:7946"


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str]]:
    """Respond to every request like a node that has left, and return the requests."""
    requests: list[tuple[str, str]] = []

    def exchange(_: HttpClient, method: str, path: str, *more: Sequence[Any], **how: Any) -> Response:
        requests.append((method, path))
        if method == "POST":
            return Response(409, b'{"error": "this node has left the cluster: join it first", "code": "NOT_ACTIVE"}')
        return Response(200, b'{"peer_id": "X", "version": 1, "is_active": false, "deactivated_at": "now"}')

    monkeypatch.setattr(HttpClient, "exchange", exchange)
    return requests


def test_add_accepts_already_exists_but_fails_on_not_active(asked: list[tuple[str, str]]) -> None:
    result = CliRunner().invoke(shoal, ["peers", "add", ADDRESS])
    assert asked == [("POST", "/v1/peers")]
    assert "already in the cluster" not in result.output
    assert result.exit_code == 1


def test_delete_rejects_self(asked: list[tuple[str, str]]) -> None:
    """DELETE /v1/peers/self would make the agent leave."""
    result = CliRunner().invoke(shoal, ["peers", "delete", "self"])
    assert ("DELETE", "/v1/peers/self") not in asked
    assert result.exit_code != 0
