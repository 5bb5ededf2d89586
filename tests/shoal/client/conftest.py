"""A fake agent for the client."""

from collections.abc import Iterator

import pytest

from tests.shoal.cli.fake_agent import FakeAgent, serve


@pytest.fixture(autouse=True)
def _cheap_tls_contexts(no_authority_bundle: None) -> None:
    """These tests create many."""


@pytest.fixture
def agent() -> Iterator[FakeAgent]:
    """Serve a fake agent without routes."""
    with serve() as served:
        yield served
