"""The examples' documented commands form a cluster that the first process rejoins after a restart."""

import ast
import re
import shlex
import signal
import socket
from contextlib import AbstractContextManager
from functools import cache
from itertools import takewhile
from pathlib import Path
from subprocess import Popen

import pytest

from shoal.node.storage.key_file import write_key_file
from shoal.simulations.processes.port_block import free_port
from tests.end_to_end.guides.examples import EXAMPLES, ask, running_example
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

JOB_COUNT = 12


class Documented:
    """The commands in an example's docstring, on ports that the test has reserved."""

    def __init__(self, example: str, directory: Path) -> None:
        write_key_file(directory / "cluster.key")
        self._directory = directory
        self.port = cache(lambda _documented: free_port())
        text = ast.get_docstring(ast.parse((EXAMPLES / example).read_text())) or ""
        text = re.sub(r"\b(794\d|800\d)\b", lambda found: str(self.port(found[0])), text)
        self._exported = re.findall(r"^ *export (.*)", text, re.MULTILINE)
        self._commands = re.findall(r"^.*(?:python examples/|uvicorn --).*", text, re.MULTILINE)

    def run(self, index: int) -> AbstractContextManager[Popen[str]]:
        words = shlex.split(" ".join([*self._exported, self._commands[index]]), comments=True)
        assignments = list(takewhile(lambda word: "=" in word, words))
        environ = dict(one.split("=") for one in assignments)
        command = " ".join(words[len(assignments) :]).replace("examples", str(EXAMPLES))
        for name, value in environ.items():
            command = command.replace(f"${name}", value)
        program, *arguments = command.split()
        module = () if program == "python" else ("-m", program)
        return running_example(self._directory, *module, *arguments, **environ)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def job_counts(directory: Path) -> dict[str, list[int]]:
    """Return how many jobs each worker has run in each round, in the order in which the workers began."""
    counts: dict[str, list[int]] = {}
    for name, jobs in re.findall(r"^(worker-\w+): (.*)\n", (directory / "output.txt").read_text(), re.MULTILINE):
        counts.setdefault(name, []).append(jobs.count("job"))
    return counts


@pytest.mark.parametrize("example", ["asyncio_pool.py", "worker_pool.py"])
def test_restarted_first_worker_shares_the_jobs_from_its_first_round(example: str, tmp_path: Path) -> None:
    def latest_total() -> int:
        return sum(rounds[-1] for rounds in list(job_counts(tmp_path).values())[-2:])

    documented = Documented(example, tmp_path)
    with documented.run(0) as first:
        wait_until("the first worker runs alone", lambda: latest_total() == JOB_COUNT, 30.0)
        with documented.run(1):
            wait_until(
                "two share the jobs", lambda: len(job_counts(tmp_path)) == 2 and latest_total() == JOB_COUNT, 30.0
            )
            first.send_signal(signal.SIGTERM)
            first.wait(20)
            with documented.run(0):
                wait_until("it is back", lambda: len(job_counts(tmp_path)) == 3, 30.0)
                wait_until("they share again", lambda: latest_total() == JOB_COUNT, 60.0)
                *_, restarted = job_counts(tmp_path).values()
    assert restarted[0] == restarted[-1], f"its share changed when it joined: {restarted}"


def test_restarted_first_cache_knows_the_other_before_it_serves(tmp_path: Path) -> None:
    def alive_count() -> int:
        members = ask(documented.port("8001"), "/members") or {}
        return list(members.values()).count("alive")

    documented = Documented("fastapi_app.py", tmp_path)
    with documented.run(0) as first, documented.run(1):
        wait_until("both are members", lambda: alive_count() == 2, 30.0)
        first.send_signal(signal.SIGINT)
        first.wait(20)
        with documented.run(0):
            counts = []
            wait_until("it serves", lambda: counts.append(alive_count()) or counts[-1], 30.0)
    assert counts[-1] == 2


def test_restarted_first_server_gets_a_release(tmp_path: Path) -> None:
    def reaches_both() -> bool:
        (tmp_path / "output.txt").write_text("")
        with documented.run(2) as release:
            release.wait(30)
        return len(re.findall(r"^server-\w+: v2", (tmp_path / "output.txt").read_text(), re.MULTILINE)) == 2

    documented = Documented("deploy.py", tmp_path)
    with documented.run(0) as first, documented.run(1):
        wait_until("both are members", reaches_both, 30.0)
        first.send_signal(signal.SIGTERM)
        first.wait(20)
        with documented.run(0):
            wait_until("it listens", lambda: is_listening(documented.port("7946")), 30.0)
            assert reaches_both() or reaches_both()
