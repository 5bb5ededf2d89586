"""Runs Prometheus and compatible scrapers."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.http import request
from tests.support.polling import wait_until
from tests.support.programs import running

START_TIMEOUT_S = 20.0


@contextmanager
def running_scraper(command: list[str], directory: Path, port: int) -> Iterator[Callable[[], list[dict[str, Any]]]]:
    """Run a scraper; yield a function that returns its active targets."""

    def targets() -> list[dict[str, Any]]:
        return request(port, "GET", "/api/v1/targets?state=active", timeout_s=5).json()["data"]["activeTargets"]

    def answers() -> bool:
        if process.poll() is not None:
            pytest.fail(f"it ended: {(directory / 'log').read_text(errors='replace')[-2000:]}")
        try:
            targets()
        except OSError, ValueError:  # plain text of a Prometheus that is still starting
            return False
        return True

    with running(command, log=directory / "log", cwd=directory) as process:
        wait_until("the scraper responds", answers, START_TIMEOUT_S)
        yield targets
