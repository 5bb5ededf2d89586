"""A pytest plugin that runs only the tests that have not passed yet: `pytest --passed FILE`.

It leaves out the tests that FILE lists, and adds each one that passes. A second run therefore has the tests that failed
or were skipped, and those that the first never reached. pytest's own `--last-failed` would omit the last two kinds, and
so report success for a run that a hanging test had ended halfway.
"""

from pathlib import Path

import pytest

from tests.support.selection import keep_only


class PassedRecord:
    def __init__(self, file: Path, is_worker: bool):
        file.touch()
        self._file = file
        self._is_worker = is_worker
        self._passed_before = set(file.read_text("utf-8").splitlines())
        self._unsuccessful = set()

    def pytest_collection_modifyitems(self, config, items):
        keep_only(lambda item: item.nodeid not in self._passed_before, items, config)

    def pytest_runtest_logreport(self, report):
        if self._is_worker:
            return  # the controller gets every report too, and is the only writer
        if not report.passed:
            self._unsuccessful.add(report.nodeid)
        if report.when == "teardown" and report.nodeid not in self._unsuccessful:
            with self._file.open("a", encoding="utf-8") as record:
                print(report.nodeid, file=record)

    def pytest_sessionfinish(self, session):
        has_nothing_left = self._passed_before and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED
        if has_nothing_left:
            session.exitstatus = pytest.ExitCode.OK
