"""How the balancer treats a slow route and a hung server, beside a random choice and the previous release.

Four servers on loopback run at half their capacity. Each contender gets fresh servers and the same schedule of
requests. The servers sleep in place of working, so their capacity does not depend on the machine.
"""

import json
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random
from tempfile import mkdtemp
from typing import NamedTuple

from shoal.benchmarks.discovery import open_loop
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.process import Process
from shoal.benchmarks.progress import Progress
from shoal.simulations.processes.agent_process import ExpectationFailed

SERVER_COUNT = 4
WORKER_COUNT = 8
ORDINARY = "/"
REPORT = "/report"
WORK_S = {ORDINARY: 0.12, REPORT: 0.8}
REPORT_SHARE = 0.02
RATE = 120
"""Requests per second. A request takes 0.134 s on average, so the 32 workers can serve 240."""
TIMEOUT_S = 0.5
DURATION_S = 13.0
"""Long enough for a hung server to be ejected for ten seconds, tried again, and ejected a second time."""
TINY_DURATION_S = 1.0
START_MAX_S = 60.0
WINDOW = 100
BUSIEST_MAX = 45
HUNG_RATIO_MAX = 2
RANDOM = "random choice"
OWN = "shoal"

Schedule = list[tuple[float, str]]


class _Outcome(NamedTuple):
    """The result of one contender in one case."""

    failed: int
    """Ordinary requests only."""
    busiest: int
    """The most requests that one server got among any `WINDOW` consecutive ones."""


class _Server(ThreadingHTTPServer):
    """Serves `WORKER_COUNT` requests at a time, and appends its port to `arrivals` for each."""

    request_queue_size = open_loop.THREADS_MAX

    def __init__(self, arrivals: list[int], *, is_hung: bool) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.arrivals = arrivals
        self.is_hung = is_hung
        self.workers = threading.Semaphore(WORKER_COUNT)
        self.closed = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        self.closed.set()
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: _Server

    def handle(self) -> None:
        with suppress(ConnectionError):  # the caller has timed out
            super().handle()

    def do_GET(self) -> None:
        server = self.server
        server.arrivals.append(server.server_port)
        if server.is_hung:
            server.closed.wait()
        with server.workers:
            if not server.closed.is_set():
                time.sleep(WORK_S[self.path])
        self.send_response(HTTPStatus.NO_CONTENT)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def measure_balancing(directory: Path, trees: Mapping[str, Path], release: str, duration_s: float) -> Iterator[Figure]:
    """Run both cases. `trees` has this tree as "shoal", and the release if it is available."""
    contenders = {RANDOM: trees[OWN], **trees}

    def run_case(case: str, schedule: Schedule, hung_count: int) -> dict[str, _Outcome]:
        outcomes = {}
        for name, tree in contenders.items():
            Progress("discovery").report(f"calling with {case}: {name}")
            outcomes[name] = _run(directory, tree, schedule, hung_count, is_random=name == RANDOM)
        return outcomes

    schedule = _schedule(duration_s, REPORT_SHARE)
    slow = run_case("a slow route", schedule, hung_count=0)
    yield figure("slow route: ordinary requests", "", [sum(path == ORDINARY for _, path in schedule)])
    for name, outcome in slow.items():
        failed_max = slow[RANDOM].failed if name == OWN else None
        busiest_max = BUSIEST_MAX if name == OWN else None
        yield figure(f"slow route, {name}: ordinary requests that failed", "", [outcome.failed], at_most=failed_max)
        yield figure(f"slow route, {name}: most of any 100 to one server", "", [outcome.busiest], at_most=busiest_max)

    schedule = _schedule(duration_s, report_share=0.0)
    hung = run_case("a hung server", schedule, hung_count=1)
    yield figure("hung server: requests", "", [len(schedule)])
    for name, outcome in hung.items():
        failed_max = HUNG_RATIO_MAX * hung[release].failed if name == OWN and release in hung else None
        yield figure(f"hung server, {name}: requests that failed", "", [outcome.failed], at_most=failed_max)


def _schedule(duration_s: float, report_share: float) -> Schedule:
    """Return Poisson arrivals, of which a share at random positions are reports."""
    rng = Random(0)
    count = round(RATE * duration_s)
    starts_s = sorted(rng.uniform(0, duration_s) for _ in range(count))
    reports = set(rng.sample(range(count), round(report_share * count)))
    return [(start_s, REPORT if index in reports else ORDINARY) for index, start_s in enumerate(starts_s)]


def _run(directory: Path, tree: Path, schedule: Schedule, hung_count: int, *, is_random: bool) -> _Outcome:
    arrivals: list[int] = []
    scratch = Path(mkdtemp(dir=directory))
    with ExitStack() as stack:
        servers = [
            stack.enter_context(closing(_Server(arrivals, is_hung=index < hung_count))) for index in range(SERVER_COUNT)
        ]
        plan = open_loop.Plan(
            ports=[server.server_port for server in servers],
            is_random=is_random,
            schedule=schedule,
            timeout_s=TIMEOUT_S,
            data_dir=str(scratch / "data"),
        )
        plan_file = scratch / "plan.json"
        plan_file.write_text(json.dumps(plan))
        command = [sys.executable, "-P", open_loop.__file__, str(plan_file)]
        caller = stack.enter_context(Process(command, environ={"PYTHONPATH": str(tree)}))
        last_start_s, _ = schedule[-1]
        output, _ = caller.communicate(timeout=START_MAX_S + last_start_s)
        if caller.returncode:
            raise ExpectationFailed(f"the caller exited with status {caller.returncode}")
    return _Outcome(json.loads(output).get(ORDINARY, 0), _busiest(arrivals))


def _busiest(arrivals: Sequence[int]) -> int:
    windows = (arrivals[start : start + WINDOW] for start in range(len(arrivals)))
    return max((max(Counter(window).values()) for window in windows), default=0)
