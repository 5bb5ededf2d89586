"""A pytest plugin that lists the unmarked tests that have become too slow for `make test`. It fails nothing."""

import gc
import time
from collections import Counter

import pytest

SLOW_S = 1.0
"""Ten times the limit for a fast test, so that a busy machine or a first import does not put a test on the list."""
EXEMPT_MARKERS = {"slow", "long", "smoke"}


class SlowReport:
    """Times each test without garbage collection, whose rare long pauses are not the fault of the running test."""

    def __init__(self):
        self._durations = Counter()
        self._collecting_s = 0.0
        self._collection_began = 0.0

    def pytest_sessionstart(self):
        gc.callbacks.append(self._time_collection)

    def pytest_sessionfinish(self):
        gc.callbacks.remove(self._time_collection)

    def _time_collection(self, phase, _):
        if phase == "start":
            self._collection_began = time.perf_counter()
        else:
            self._collecting_s += time.perf_counter() - self._collection_began

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        """Attach the time to the report, which xdist sends from the worker to the controller."""
        report = yield
        is_exempt = any(marker.name in EXEMPT_MARKERS for marker in item.iter_markers())
        report.unmarked_s = 0.0 if is_exempt else max(0.0, report.duration - self._collecting_s)
        self._collecting_s = 0.0
        return report

    def pytest_runtest_logreport(self, report):
        self._durations[report.nodeid] += getattr(report, "unmarked_s", 0.0)  # absent if the worker crashed

    def pytest_terminal_summary(self, terminalreporter):
        slow = [(name, seconds) for name, seconds in self._durations.most_common() if seconds > SLOW_S]
        if not slow:
            return
        terminalreporter.section(f"unmarked tests that took over {SLOW_S:g} s", yellow=True)
        for name, seconds in slow:
            terminalreporter.line(f"{seconds:.1f} s {name}")
        terminalreporter.line("Make them faster, or add @pytest.mark.slow.")
