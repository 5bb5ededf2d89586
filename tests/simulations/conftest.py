"""Fixtures for all of the simulator's tests."""

import os
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.fixture(autouse=True)
def activated_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run as in an activated environment, where printed commands begin with `python`."""
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)


@pytest.fixture(autouse=True)
def _no_real_node_at_idle_priority(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Fail a test of `make test-simulations` that binds a real socket. In CI, a real node would miss its deadlines."""
    markers = {marker.name for marker in request.node.iter_markers()}
    bound = []
    bind = socket.socket.bind

    def record(opened: socket.socket, address: object) -> None:
        bind(opened, address)
        bound.append(address)

    if "slow" in markers and not markers & {"end_to_end", "long"}:
        monkeypatch.setattr(socket.socket, "bind", record)
    yield
    assert not bound, "this test depends on real time: mark it end_to_end"
