"""Runs the programs in examples/, and sends requests to them."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.support import ROOT
from tests.support.http import Reply, request
from tests.support.programs import running

EXAMPLES = ROOT / "examples"


@contextmanager
def running_example(directory: Path, *command: str, **environ: str) -> Iterator[subprocess.Popen[str]]:
    """Run a Python program in a directory, and interrupt it afterwards."""
    environ = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, (ROOT, EXAMPLES))), **environ}
    with (
        (directory / "output.txt").open("a") as output,
        running((sys.executable, *command), cwd=directory, stdout=output, stderr=output, env=environ) as process,
    ):
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                process.wait(20)
            sys.stdout.write((directory / "output.txt").read_text())  # pytest shows it if the test fails


def ask_following(port: int, method: str, target: str, timeout_s: float) -> Reply:
    """Send a request, and follow one redirect."""
    reply = request(port, method, target, timeout_s=timeout_s)
    if location := reply.headers["location"]:
        server, _, path = location.removeprefix("http://").partition("/")
        return request(server, method, f"/{path}", timeout_s=timeout_s)
    return reply


def ask(port: int, path: str, method: str = "GET") -> Any:
    """Return an app's JSON response, or None if the request fails."""
    with suppress(OSError):
        if (reply := ask_following(port, method, path, 15)).status == 200:
            return reply.json()
    return None
