"""A pytest plugin that reports where a run spent its CPU time: `pytest --costs`. It fails nothing.

Elapsed time says little about a test, because CI runs several stages at once on few cores.
"""

import os
from collections import Counter
from contextlib import suppress
from pathlib import PurePosixPath

import psutil
import pytest

FOLDER_DEPTH = 3
"""tests/node/view has a row of its own, which includes the folders below it."""
FOLDER_MIN_S = 1.0
"""Cheaper folders share one row."""
CASES_SHOWN = 15


def cpu_seconds(item: pytest.Item) -> float:
    """Return the CPU time of this process and its descendants so far."""
    own = os.times()
    total = own.user + own.system + own.children_user + own.children_system
    # The kernel adds a child's time to its parent's only when the child has ended. Agents are children of a fork server
    # that outlives the test, so the running descendants count too. Finding them takes milliseconds.
    if item.get_closest_marker("end_to_end"):
        for child in psutil.Process().children(recursive=True):
            with suppress(psutil.Error):
                times = child.cpu_times()
                total += times.user + times.system + times.children_user + times.children_system
    return total


def folder_of(test_id: str) -> str:
    file = PurePosixPath(test_id.partition("::")[0])
    return "/".join(file.parent.parts[:FOLDER_DEPTH])


class CostReport:
    """Charges each test with the CPU time from its setup to its teardown, so it pays for the fixtures it starts."""

    def __init__(self):
        self._began_s = 0.0
        self._cpu_s = Counter()
        self._elapsed_s = Counter()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        self._began_s = cpu_seconds(item)
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        """Attach the time to the last report, which xdist sends from the worker to the controller."""
        report = yield
        if report.when == "teardown":
            # An orphan that has ended takes its time with it, so the difference can be negative.
            report.cpu_s = max(0.0, cpu_seconds(item) - self._began_s)
        return report

    def pytest_runtest_logreport(self, report):
        self._cpu_s[report.nodeid] += getattr(report, "cpu_s", 0.0)
        self._elapsed_s[report.nodeid] += report.duration

    def pytest_terminal_summary(self, terminalreporter):
        self._report_folders(terminalreporter)
        terminalreporter.section("the most expensive cases")
        for test_id, cpu_s in self._cpu_s.most_common(CASES_SHOWN):
            terminalreporter.line(f"{cpu_s:7.1f} s of CPU {self._elapsed_s[test_id]:7.1f} s elapsed  {test_id}")

    def _report_folders(self, terminal):
        folders = Counter()
        for test_id, cpu_s in self._cpu_s.items():
            folders[folder_of(test_id)] += cpu_s
        shown = Counter({folder: cpu_s for folder, cpu_s in folders.items() if cpu_s >= FOLDER_MIN_S})
        terminal.section("CPU time by folder")
        for folder, cpu_s in shown.most_common():
            terminal.line(f"{cpu_s:7.1f} s  {folder}")
        terminal.line(f"{(folders - shown).total():7.1f} s  other folders")
        terminal.line(f"{folders.total():7.1f} s  in all, without collecting the tests")
