"""Runs the dialects' tests against both HTTP servers, in addition to calling the ASGI app directly."""

import inspect
import zlib

import pytest

from tests.api import http_client

DIALECTS = {"consul", "native", "nomad", "peers"}
QUICK_SHARE = 16
"""One test in this many runs on the servers in `make test`. `make test-long` runs them all."""


def pytest_generate_tests(metafunc):
    package = metafunc.module.__name__.split(".")[2]
    has_mock_clock = {"autojump_clock", "mock_clock"} & set(metafunc.fixturenames)
    if package in DIALECTS and inspect.iscoroutinefunction(metafunc.function) and not has_mock_clock:
        marks = [pytest.mark.long] if zlib.crc32(metafunc.function.__name__.encode()) % QUICK_SHARE else []
        servers = [pytest.param(name, marks=marks) for name in ("h11", "hypercorn")]
        metafunc.parametrize("http_server", ["asgi", *servers], indirect=True)


@pytest.fixture(autouse=True)
def http_server(request, monkeypatch):
    """Select what `http_client` sends requests through."""
    monkeypatch.setattr(http_client, "server", getattr(request, "param", "asgi"))
    return http_client.server
