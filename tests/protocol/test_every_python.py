"""The wire format is the same under every installed Python: characters, golden bytes and examples, with any hash seed.

The test looks for python3.15 and later on the path, at pyenv's, and among those that SHOAL_PYTHONS names, separated as
in PATH. Each gets its own environment, because the compiled libraries of one Python do not load in another.
"""

import json
import os
import sys
from functools import cache
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from tests.protocol.security.golden import examples
from tests.protocol.wire.golden import PACKETS, STATEMENTS, STREAM
from tests.support.effort import long_cases, long_except
from tests.support.interpreters import TIMEOUT_S, VERSIONS, create_environment, pythons
from tests.support.programs import run
from tests.support.surroundings import download_environ

SCRIPT = Path(__file__).with_name("any_python.py")
LIBRARIES = ("msgpack", "msgspec", "pynacl")
"""What the script imports, through `protocol` and the golden examples."""
INSTALL_TIMEOUT_S = 300
SEEDS = ("0", "1", "4294967295")

GOLDEN: dict[str, dict[str, str]] = {
    "statements": {name: text for name, (_, text) in STATEMENTS.items()},
    "packets": {name: text for name, (_, text) in PACKETS.items()},
    "stream": {name: text for name, (_, text) in STREAM.items()},
}
REFUSED_DIGEST = "a809e2478092708aff7aacfb81727fb0"
"""Of one byte for each code point from 0 on: 1 where it is refused."""
FOLDED_DIGEST = "aa0c382b55818173595b77a8db7a4cef"


@cache
def ask(path: str, seed: str) -> dict[str, Any]:
    """Run the script under one Python and hash seed; return its result."""
    done = run(
        path,
        SCRIPT,
        input=json.dumps(GOLDEN),
        env={**os.environ, "PYTHONHASHSEED": seed, "PYTHONDONTWRITEBYTECODE": "1", "PYTHONPATH": ""},
        timeout_s=TIMEOUT_S,
    )
    assert done.returncode == 0, done.stderr
    answer: dict[str, Any] = json.loads(done.stdout)
    return answer


@pytest.fixture(scope="module", params=long_except((f"3.{minor}" for minor in VERSIONS), f"3.{sys.version_info.minor}"))
def python(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Return an interpreter of that version, with the same libraries as this one. Skip the test if there is none."""
    base = next((path for found, path in pythons().items() if found.startswith(f"{request.param}.")), None)
    if base is None:
        pytest.skip(f"no Python {request.param} here")
    if base == sys.executable:
        return base
    environment = tmp_path_factory.mktemp("environment")
    pip = create_environment(base, environment)
    requirements = [f"{name}=={version(name)}" for name in LIBRARIES]
    done = run(*pip, "install", "--no-compile", *requirements, env=download_environ(), timeout_s=INSTALL_TIMEOUT_S)
    assert done.returncode == 0, done.stderr
    return str(environment / "bin" / "python")


@pytest.mark.slow
def test_characters_are_the_same_under_every_python(python: str) -> None:
    letters = ask(python, SEEDS[0])["letters"]
    assert (letters["refused"], letters["folded"]) == (REFUSED_DIGEST, FOLDED_DIGEST)
    assert letters["refused though printable"] == []
    assert letters["taken though not printable"] == ["Cn", "Co", "Zs"]  # unassigned, private, and spaces
    assert letters["printable in only one sense"] == [["Cn", True]]


@pytest.mark.slow
def test_golden_bytes_are_the_same_under_every_python(python: str) -> None:
    """Golden bytes decode and encode to themselves under every Python, and tags may have the same characters."""
    wire = ask(python, SEEDS[0])["wire"]
    assert wire["golden"] == GOLDEN
    assert wire["taken"] == ask(sys.executable, SEEDS[0])["wire"]["taken"]


@pytest.mark.slow
def test_coordinates_are_the_same_under_every_python(python: str) -> None:
    """Coordinates are bit-identical, so a simulated run can be replayed under another Python."""
    coordinate = ask(python, SEEDS[0])["coordinate"]
    assert coordinate == ask(sys.executable, SEEDS[0])["coordinate"]


@pytest.mark.slow
def test_seals_are_the_same_under_every_python(python: str) -> None:
    """Every Python computes the examples of docs/protocol.md."""
    seals = ask(python, SEEDS[0])["seals"]
    assert seals == {name: made.hex() for name, made in examples().items()}


@pytest.mark.slow
@pytest.mark.parametrize("seed", [SEEDS[1], *long_cases(SEEDS[2])])
def test_wire_is_the_same_under_every_hash_seed(python: str, seed: str) -> None:
    """No encoded byte depends on the order of a set: every hash seed gives the same results."""
    assert ask(python, seed) == ask(python, SEEDS[0])
