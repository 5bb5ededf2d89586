"""Runs the dialects' tests against both HTTP servers, in addition to calling the ASGI app directly."""

import inspect
import zlib

import pytest

from tests.api import http_client
from tests.support.effort import required_markers

DIALECTS = {"consul", "native", "nomad", "peers"}
QUICK_SHARE = 32
"""One test in this many runs on the servers in CI. `make test-long` runs them all."""


def pytest_generate_tests(metafunc):
    package = metafunc.module.__name__.split(".")[2]
    is_direct = {"autojump_clock", "mock_clock", "direct_asgi"} & set(metafunc.fixturenames)
    if package in DIALECTS and inspect.iscoroutinefunction(metafunc.function) and not is_direct:
        marks = [pytest.mark.long] if zlib.crc32(metafunc.function.__name__.encode()) % QUICK_SHARE else []
        servers = [pytest.param(name, marks=marks) for name in ("h11", "hypercorn")]
        if marks and "not long" in required_markers(metafunc.config):
            servers = []  # each worker would create thousands of tests only to deselect them
        metafunc.parametrize("http_server", ["asgi", *servers], indirect=True)


@pytest.fixture
def direct_asgi():
    """For tests that expect the app's fixed port, or one particular server."""


@pytest.fixture(autouse=True)
def http_server(request, monkeypatch):
    """Select what `http_client` sends requests through."""
    monkeypatch.setattr(http_client, "server", getattr(request, "param", "asgi"))
    return http_client.server
