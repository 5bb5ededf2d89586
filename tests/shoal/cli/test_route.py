"""Routes in an agent's error messages are printed as commands."""

import ast
from collections.abc import Iterator

import pytest

from shoal.api.facade.errors import CannotDeleteLocal
from shoal.api.http.errors import as_problem
from shoal.cli.session import name_commands
from tests.support import ROOT

SPEAKING = ("api/native", "api/peers", "api/facade")
"""The source of all responses to commands."""


def _refusals() -> Iterator[str]:
    """Yield the constant text of every error message in the source that mentions a route."""
    for file in sorted(file for folder in SPEAKING for file in (ROOT / folder).glob("*.py")):
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("Problem", "InvalidRequest"):
                for part in ast.walk(node):
                    if isinstance(part, ast.Constant) and isinstance(part.value, str) and "/v1/" in part.value:
                        yield part.value


REFUSALS = sorted({*_refusals(), str(as_problem(CannotDeleteLocal("this is the local peer")))})


@pytest.mark.parametrize("sentence", REFUSALS)
def test_every_route_in_an_error_message_maps_to_a_command(sentence: str) -> None:
    named = name_commands(sentence)
    assert "`shoal " in named
    assert "/v1/" not in named


def test_route_search_finds_the_known_messages() -> None:
    assert len(REFUSALS) >= 4
