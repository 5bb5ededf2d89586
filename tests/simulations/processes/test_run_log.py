"""The run log: timed steps, passed checks and violations."""

import pytest

from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.run_log import FINDINGS_SHOWN_MAX, PromiseBroken, RunLog
from shoal.simulations.result import Violation

BROKEN = Finding("status", "n1", "n1 shows n2 as alive, expected failed")


class Clock:
    """Time that passes only while the run sleeps."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 100.0
        monkeypatch.setattr("shoal.simulations.processes.run_log.time.sleep", self.sleep)

    def sleep(self, duration_s: float) -> None:
        """Advance the clock."""
        assert duration_s > 0
        self.now += max(duration_s, 1e-6)  # a smaller step would be lost to rounding

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """Return the clock of the log below."""
    return Clock(monkeypatch)


@pytest.fixture
def run_log(clock: Clock) -> RunLog:
    """Return an empty log."""
    return RunLog(clock=clock)


def test_steps_are_logged_with_their_times(run_log: RunLog, clock: Clock, capsys: pytest.CaptureFixture[str]) -> None:
    clock.now += 12.3
    run_log.add_step("n3 killed")
    run_log.check("n3 is failed", [])
    assert capsys.readouterr().out == "  12.3 s  n3 killed\n  12.3 s  ok  n3 is failed\n"
    assert [step.kind for step in run_log.steps] == ["done", "held"]


def test_quiet_run_prints_nothing(clock: Clock, capsys: pytest.CaptureFixture[str]) -> None:
    """With JSON output the steps are stored, and nothing is printed."""
    run_log = RunLog(quiet=True, clock=clock)
    run_log.add_step("n3 killed")
    assert capsys.readouterr().out == ""
    assert run_log.steps[0].text == "n3 killed"


def test_expect_polls_until_success_and_logs_the_time(run_log: RunLog, clock: Clock) -> None:
    took = run_log.expect("n2 is failed on all", lambda: [] if clock.now >= 105 else [BROKEN], 8)
    assert took == pytest.approx(5, abs=0.1)
    assert run_log.violations == []
    assert run_log.steps[-1].text == "n2 is failed on all after 5.0 s"


def test_expect_timeout_aborts_the_run_with_the_last_findings(run_log: RunLog) -> None:
    with pytest.raises(PromiseBroken):
        run_log.expect("n2 is failed on all", lambda: [BROKEN], 8)
    (violation,) = run_log.violations
    assert violation == Violation("status", violation.at, "n1", "n1 shows n2 as alive, expected failed, 8 s on")
    assert violation.at == pytest.approx(8, abs=0.2)


def test_run_continues_after_a_failed_check(run_log: RunLog, capsys: pytest.CaptureFixture[str]) -> None:
    run_log.check("n2 is failed on all", [BROKEN])
    run_log.add_step("n2 started again")
    assert [violation.text for violation in run_log.violations] == [BROKEN.text]
    assert "BROKEN  n1 shows n2 as alive, expected failed" in capsys.readouterr().out


def test_findings_beyond_the_limit_are_only_counted(run_log: RunLog) -> None:
    run_log.check("all list the same", [BROKEN] * (FINDINGS_SHOWN_MAX + 3))
    assert len(run_log.violations) == FINDINGS_SHOWN_MAX
    assert run_log.steps[-1].text == "and 3 more like this"


def test_rest_ends_exactly_on_time(run_log: RunLog, clock: Clock) -> None:
    run_log.rest(3.02, "the wire stays cut")
    assert run_log.now == pytest.approx(3.02)
