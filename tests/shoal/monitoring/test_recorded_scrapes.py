"""Replays the scrapes of simulated outages through the shipped rules, in the newest and the oldest promtool."""

import json
import os
from itertools import product

import pytest

from shoal.benchmarks.release import commit_of, is_in_history, previous_release
from tests.clients.client_process import find_program
from tests.shoal.monitoring.elastic_outages import ELASTIC_OUTAGES
from tests.shoal.monitoring.outages import OUTAGES, Alert, Outage
from tests.shoal.monitoring.scraper import CLUSTER_LABEL, STEP_S
from tests.shoal.monitoring.simulated_site import SLACK_S, WARM_UP_S, record
from tests.support import ROOT, programs
from tests.support.effort import long_except
from tools.pages.metrics_page import RULES

pytestmark = pytest.mark.slow

PROMTOOLS = ("promtool", "promtool-2.42")
THOROUGH_IN_CI = 2
RARE_GARBAGE_COLLECTION = {"GOGC": "400"}
"""It saves a quarter of promtool's CPU time."""
EVALUATION_S = 15
FIRING = 'ALERTS{alertstate="firing"}'


def selector(alert: Alert) -> str:
    labels = {"alertname": alert.name, "job": "shoal", "cluster": CLUSTER_LABEL, "severity": alert.severity}
    pairs = ",".join(f'{key}="{value}"' for key, value in (labels | alert.labels).items())
    return f'ALERTS{{alertstate="firing",{pairs}}}'


def violations(alert: Alert, end_s: int, slack_s: int):
    """Yield queries that must return nothing. A time that is out of range appears in promtool's output."""
    times = f"(timestamp({selector(alert)}) - {WARM_UP_S})[2h:{EVALUATION_S}s]"
    fired_at = f"min_over_time({times})"
    resolved_at = f"max_over_time({times}) + {EVALUATION_S}"
    earliest, latest = alert.fires
    yield f"{fired_at} < {earliest} or {fired_at} > {latest + slack_s}"
    earliest, latest = alert.resolves or (end_s, end_s + EVALUATION_S)
    yield f"{resolved_at} < {earliest} or {resolved_at} > {latest + slack_s}"
    yield f"{resolved_at} - {fired_at} != {EVALUATION_S} * count_over_time({times})"


def promtool_test(outage: Outage, interval_s: int, inputs: list[dict[str, str]]) -> dict:
    slack_s = SLACK_S[interval_s]
    end_s = outage.duration_s + slack_s
    expected = {f"last_over_time({FIRING}[2h])": [{"labels": selector(alert), "value": 1} for alert in outage.alerts]}
    for alert in outage.alerts:
        expected |= {query: [] for query in violations(alert, end_s, slack_s)}
    checks = [
        {"expr": f"{query} # {interval_s} s scrapes", "eval_time": f"{WARM_UP_S + end_s}s", "exp_samples": samples}
        for query, samples in expected.items()
    ]
    return {"interval": f"{STEP_S}s", "input_series": inputs, "promql_expr_test": checks}


def cases(outages):
    """Replay each outage once in CI, since promtool takes seconds. A thorough case adds the old program and rules."""
    thorough = [(name, True) for name in outages]
    quick = [(name, False) for name in list(outages)[THOROUGH_IN_CI:]]
    return [*long_except(thorough, *thorough[:THOROUGH_IN_CI]), *quick]


def replay(directory, outage, rule_files, is_thorough):
    promtools = [find_program(name) for name in (PROMTOOLS if is_thorough else PROMTOOLS[:1])]
    tests = [promtool_test(outage, interval_s, inputs) for interval_s, inputs in record(outage, rule_files).items()]
    path = directory / "test.yml"
    for rules, promtool in product(rule_files, promtools):
        suite = {"rule_files": [str(rules)], "evaluation_interval": f"{EVALUATION_S}s", "tests": tests}
        path.write_text(json.dumps(suite))
        tested = programs.run(promtool, "test", "rules", path, env=os.environ | RARE_GARBAGE_COLLECTION)
        assert tested.returncode == 0, f"{promtool} {rules}\n{tested.stdout}{tested.stderr}"


@pytest.mark.parametrize(("name", "is_thorough"), cases(OUTAGES))
def test_outage_raises_its_alerts_and_no_other(tmp_path, name, is_thorough):
    """The rules of the previous release must raise the same, because users upgrade their agents first."""
    rule_files = [RULES]
    release = previous_release()
    if is_thorough and is_in_history(release):
        shown = programs.run("git", "show", f"{commit_of(release)}:shoal/monitoring/alerts.yml", cwd=ROOT)
        if shown.stdout != RULES.read_text():
            rule_files.append(tmp_path / f"{release}.yml")
            rule_files[-1].write_text(shown.stdout)
    replay(tmp_path, OUTAGES[name], rule_files, is_thorough)


@pytest.mark.parametrize(("name", "is_thorough"), cases(ELASTIC_OUTAGES))
def test_elastic_fleet_raises_its_alerts_and_no_other(tmp_path, name, is_thorough):
    replay(tmp_path, ELASTIC_OUTAGES[name], [RULES], is_thorough)
