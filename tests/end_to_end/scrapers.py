"""Runs Prometheus and compatible scrapers."""

import http.client
import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.polling import wait_until

START_TIMEOUT_S = 20.0


@contextmanager
def running(command: list[str], directory: Path, port: int) -> Iterator[Callable[[], list[dict[str, Any]]]]:
    """Run a scraper; yield a function that returns its active targets."""

    def targets() -> list[dict[str, Any]]:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
        try:
            connection.request("GET", "/api/v1/targets?state=active")
            found: list[dict[str, Any]] = json.loads(connection.getresponse().read())["data"]["activeTargets"]
            return found
        finally:
            connection.close()

    def answers() -> bool:
        if process.poll() is not None:
            pytest.fail(f"it ended: {(directory / 'log').read_text(errors='replace')[-2000:]}")
        try:
            targets()
        except (OSError, ValueError):  # plain text of a Prometheus that is still starting
            return False
        return True

    with (directory / "log").open("wb") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=directory)
    try:
        wait_until("it answers", answers, START_TIMEOUT_S)
        yield targets
    finally:
        process.kill()
        process.wait()
