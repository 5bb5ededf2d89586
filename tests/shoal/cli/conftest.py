"""A fake agent, and a function that runs command lines against it."""

from collections.abc import Callable, Iterator

import pytest
from click.testing import CliRunner, Result

from shoal.cli.root import shoal
from tests.shoal.cli.fake_agent import FakeAgent, serve

Run = Callable[..., Result]


@pytest.fixture(autouse=True)
def _cheap_tls_contexts(no_authority_bundle: None) -> None:
    """These tests create many."""


@pytest.fixture
def agent() -> Iterator[FakeAgent]:
    """Serve a fake agent without routes."""
    with serve() as served:
        yield served


@pytest.fixture
def run(agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return the function that runs `shoal WORDS...` against the fake agent."""
    monkeypatch.setenv("SHOAL_HTTP_ADDR", agent.url)
    monkeypatch.setattr("shoal.client.token_file.default_data_dir", lambda: None)

    def run_words(*arguments: str, typed: str | None = None) -> Result:
        return CliRunner().invoke(shoal, list(arguments), input=typed, catch_exceptions=False, prog_name="shoal")

    return run_words
