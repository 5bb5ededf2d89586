"""The live log of one run: steps, progress of waits, and passed and failed checks."""

import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

from shoal.simulations.processes.agent_process import POLL_S
from shoal.simulations.processes.checker import Finding
from shoal.simulations.result import Violation

PROGRESS_AFTER_S = 2.0
"""Longer waits show a progress bar."""
FINDINGS_SHOWN_MAX = 20
"""The limit per check. Further findings are only counted."""

StepKind = Literal["done", "held", "broken"]
_WORDS: dict[StepKind, str] = {"done": "", "held": "ok  ", "broken": "BROKEN  "}


@dataclass(frozen=True, slots=True)
class LoggedStep:
    """One line of the run log."""

    at: float
    """Seconds since the run began."""
    kind: StepKind
    text: str


class PromiseBroken(Exception):
    """A check that later steps depend on has failed. Its violations are in the run log."""


class RunLog:
    """One run's steps and violations; each step is a line on standard output unless `quiet`."""

    def __init__(self, *, quiet: bool = False, clock: Callable[[], float] = time.monotonic) -> None:
        self.steps: list[LoggedStep] = []
        self.violations: list[Violation] = []
        self.counts: dict[str, int] = {}
        self._quiet = quiet
        self._clock = clock
        self._begun = clock()

    @property
    def now(self) -> float:
        """Seconds since the run began."""
        return self._clock() - self._begun

    def add_step(self, text: str) -> None:
        """Log an action performed on the cluster."""
        self._add("done", text)

    def count(self, what: str, number: int) -> None:
        """Record an event count, which makes vacuous runs visible."""
        self.counts[what] = self.counts.get(what, 0) + number

    def check(self, promise: str, findings: Sequence[Finding]) -> None:
        """Log a passed check, or each finding as a violation. The run continues either way."""
        if not findings:
            self._add("held", promise)
        for finding in findings[:FINDINGS_SHOWN_MAX]:
            self.violations.append(Violation(finding.checker, round(self.now, 3), finding.node, finding.text))
            self._add("broken", finding.text)
        if len(findings) > FINDINGS_SHOWN_MAX:
            self._add("broken", f"and {len(findings) - FINDINGS_SHOWN_MAX} more like this")

    def expect(self, promise: str, find: Callable[[], Sequence[Finding]], within_s: float) -> float:
        """Poll a checker until it has no findings, and return the elapsed seconds.

        Raises:
            PromiseBroken: the wait timed out. The remaining findings are logged as violations.
        """
        begun = self.now
        with _Bar(promise, within_s) as bar:
            while True:
                findings = find()
                took = self.now - begun
                if not findings or took > within_s:
                    break
                bar.show(took)
                time.sleep(POLL_S)
        if findings:
            late = [Finding(each.checker, each.node, f"{each.text}, {within_s:g} s on") for each in findings]
            self.check(promise, late)
            raise PromiseBroken
        self.check(f"{promise} after {took:.1f} s", [])
        return took

    def rest(self, duration_s: float, what: str) -> None:
        """Sleep, showing progress."""
        begun = self.now
        with _Bar(what, duration_s) as bar:
            while (took := self.now - begun) < duration_s:
                bar.show(took)
                time.sleep(min(POLL_S, duration_s - took))

    def _add(self, kind: StepKind, text: str) -> None:
        step = LoggedStep(round(self.now, 3), kind, text)
        self.steps.append(step)
        if not self._quiet:
            print(f"{step.at:6.1f} s  {_WORDS[kind]}{text}", flush=True)


class _Bar:
    """A progress bar that appears after two seconds if stderr is a terminal."""

    def __init__(self, what: str, whole_s: float) -> None:
        self._what = what
        self._whole_s = whole_s
        self._progress: Progress | None = None

    def __enter__(self) -> _Bar:
        return self

    def show(self, took_s: float) -> None:
        """Update the bar."""
        if self._progress is None and took_s >= PROGRESS_AFTER_S and sys.stderr.isatty():
            columns = (TextColumn("{task.description}"), BarColumn(), TimeElapsedColumn())
            self._progress = Progress(*columns, console=Console(stderr=True), transient=True, auto_refresh=False)
            self._progress.add_task(self._what, total=self._whole_s)
            self._progress.start()
        if self._progress is not None:
            self._progress.update(self._progress.task_ids[0], completed=min(took_s, self._whole_s), refresh=True)

    def __exit__(self, *_: object) -> None:
        if self._progress is not None:
            self._progress.stop()
