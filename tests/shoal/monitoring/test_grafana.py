"""The Grafana dashboard's queries in promtool, with the shipped rules: 0 means none, and no data means unknown."""

import json
import re

import pytest

from tests.clients.client_process import find_program
from tests.support import ROOT, programs

SHIPPED = ROOT / "shoal" / "monitoring"
BOARD = json.loads((SHIPPED / "grafana.json").read_text())
PANELS = [panel for panel in BOARD["panels"] if panel["type"] != "row"]
STATS = {panel["title"]: panel for panel in PANELS if panel["type"] == "stat"}

ALWAYS = "{0}x15"
"""One sample a minute. The queries run at minute 12, unless a test says otherwise."""
UNTIL_RESTART = "{0}x10"
"""A restart of Prometheus writes no staleness markers, so the last sample lingers for five minutes."""
UNTIL_FAILURE = "{0}x10 stale"

HEALTHY = {
    "Services down": 0,
    "Services degraded": 0,
    "Datacenters down": 0,
    "Datacenters unobserved": 0,
    "Members not scraped": 0,
    "Clusters not scraped": 0,
    "Nodes that disagree": 0,
    "Degraded nodes": 0,
}
SERVICES_UNKNOWN = dict.fromkeys(("Services down", "Services degraded", "Datacenters down"))


def series(metric, value, when=ALWAYS, instance="a", **labels):
    labels = {"job": "shoal", "cluster": "c", "instance": instance, "node": instance, **labels}
    pairs = ",".join(f'{key}="{text}"' for key, text in labels.items())
    return [{"series": f"{metric}{{{pairs}}}", "values": when.format(value)}]


def agent(when=ALWAYS, **labels):
    return [
        *series("up", 1, when, **labels),
        *series("shoal_awareness", 0, when, **labels),
        *series("shoal_members", 3, when, status="alive", **labels),
        *series("shoal_members_agreeing", 3, when, **labels),
    ]


def datacenter(name="dc1", live=3, when=ALWAYS):
    verdict = series("shoal_datacenter_down", int(not live), when, datacenter=name)
    return series("shoal_datacenter_live_members", live, when, datacenter=name) + verdict


def service(name, passing, critical, failing=0, missing_tags=None, datacenter="dc1", when=ALWAYS):
    labels = {"service": name, "datacenter": datacenter}
    counts = {"passing": passing, "warning": 0, "critical": critical, "maintenance": 0}
    found = series("shoal_service_failing_nodes", failing, when, **labels)
    found += series("shoal_service_down", int(not passing or bool(missing_tags)), when, **labels)
    for health, count in counts.items():
        found += series("shoal_service_instances", count, when, health=health, **labels)
    if missing_tags is not None:
        found += series("shoal_service_missing_tags", missing_tags, when, **labels)
    return found


def everything(when):
    """Return a cluster with a series for each metric that a panel reads, and a service that is down."""
    found = agent(when) + datacenter(when=when) + service("db", 0, 1, when=when)
    found += series("shoal_members", 0, when, status="suspect") + series("shoal_members", 0, when, status="failed")
    present = {one["series"].partition("{")[0] for one in found} | {"shoal_member_failed"}
    for metric in sorted(set(re.findall(r"\b((?:shoal|process)_\w+)\{", json.dumps(PANELS))) - present):
        if metric.endswith("_bucket"):
            variants = [{"le": "1"}, {"le": "+Inf"}]
        elif metric.endswith("bytes_total"):
            variants = [{"direction": "in"}, {"direction": "out"}]
        else:
            variants = [{}]
        for labels in variants:
            found += series(metric, "1+1", when, **labels)
    return found


def queries(panel):
    return [re.sub(r"\$(job|cluster)", ".*", target["expr"]) for target in panel["targets"]]


def expectation(query, value, minute=12):
    samples = [] if value is None else [{"labels": "{}", "value": value}]
    return {"expr": query, "eval_time": f"{minute}m", "exp_samples": samples}


def shows(values, minute=12):
    """Expect a number in each of some stat panels. None stands for "No data"."""
    return [expectation(*queries(STATS[title]), value, minute) for title, value in values.items()]


def draws(title, *legends):
    """Expect a graph's lines above 0, each given as its labels."""
    (panel,) = (panel for panel in PANELS if panel["title"] == title and panel["type"] == "timeseries")
    lines = " or ".join(f"({query}) > 0" for query in queries(panel))
    samples = [{"labels": labels, "value": 1} for labels in legends]
    return [{"expr": f"group by (service, datacenter, member) ({lines})", "eval_time": "12m", "exp_samples": samples}]


def check(tmp_path, inputs, expectations):
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": expectations}
    suite = {"rule_files": [str(SHIPPED / "alerts.yml")], "evaluation_interval": "1m", "tests": [test]}
    (tmp_path / "test.yml").write_text(json.dumps(suite))
    done = programs.run(find_program("promtool"), "test", "rules", tmp_path / "test.yml")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", ["alerts.yml", "grafana.json"])
def test_example_links_to_the_shipped_file(name):
    assert (ROOT / "examples" / name).resolve() == SHIPPED / name


@pytest.mark.parametrize("title", STATS)
def test_stat_shows_the_present_and_is_gray_without_data(title):
    """A range query would show the last value before a gap. Grafana gives "No data" the lowest step's color."""
    (target,) = STATS[title]["targets"]
    assert (target["instant"], target["range"]) == (True, False)
    assert STATS[title]["fieldConfig"]["defaults"]["thresholds"]["steps"][0] == {"color": "gray", "value": None}


@pytest.mark.slow
@pytest.mark.parametrize("when", [UNTIL_RESTART, UNTIL_FAILURE], ids=["restart without targets", "targets removed"])
def test_every_panel_has_data_until_prometheus_goes_blind(tmp_path, when):
    about_blindness = ("Datacenters unobserved", "Clusters not scraped", "Datacenters down or unobserved")
    expectations = []
    for panel in PANELS:
        for query in queries(panel):
            expectations.append(expectation(f"group({query})", 1, minute=10))
            blind = f"({query}) == 0" if panel["title"] in about_blindness else query
            expectations += [expectation(blind, None, minute) for minute in (12, 14, 30)]
    expectations += shows({"Datacenters unobserved": 1, "Clusters not scraped": 1}, minute=13)
    check(tmp_path, everything(when), expectations)


SEEN = agent() + datacenter()
CASES = {
    "no services": (SEEN, shows(HEALTHY)),
    "healthy": (SEEN + service("db", 2, 0), shows(HEALTHY) + draws("Services down") + draws("Services degraded")),
    "never scraped": ([], shows(dict.fromkeys(STATS) | {"Clusters not scraped": 1})),
    "every scrape fails": (
        agent(UNTIL_FAILURE)[1:] + datacenter(when=UNTIL_FAILURE) + series("up", 1, "1x10 0x5"),
        shows(SERVICES_UNKNOWN | {"Members not scraped": 1, "Clusters not scraped": 1, "Degraded nodes": None}),
    ),
    "token without service:read": (agent(), shows(HEALTHY | SERVICES_UNKNOWN | {"Datacenters unobserved": None})),
    "another job is down": (SEEN + series("up", 0, job="other"), shows(HEALTHY)),
    "one member is down": (
        SEEN + series("up", 0, instance="b") + series("shoal_member_failed", 1, member="b", datacenter="dc1"),
        shows(HEALTHY | {"Members not scraped": 1}) + draws("Failed members", '{datacenter="dc1",member="b"}'),
    ),
    "one of two clusters is silent": (
        SEEN + agent(UNTIL_FAILURE, cluster="other"),
        shows(SERVICES_UNKNOWN | {"Clusters not scraped": 1}),
    ),
    "lost service": (
        SEEN + service("db", 0, 1) + service("web", 1, 0),
        shows(HEALTHY | {"Services down": 1}) + draws("Services down", '{datacenter="dc1",service="db"}'),
    ),
    "degraded": (
        SEEN + service("db", 1, 1, failing=1),
        shows(HEALTHY | {"Services degraded": 1}) + draws("Services degraded", '{datacenter="dc1",service="db"}'),
    ),
    "roles are filled": (SEEN + service("pg", 2, 2, missing_tags=0), shows(HEALTHY) + draws("Services degraded")),
    "primary is missing": (
        SEEN + service("pg", 1, 3, failing=1, missing_tags=1),
        shows(HEALTHY | {"Services down": 1}),
    ),
    "a service counts once, with its worst datacenter": (
        [
            *SEEN,
            *datacenter("dc2"),
            *datacenter("dc3"),
            *service("db", 1, 1, failing=1),
            *service("db", 0, 1, datacenter="dc2"),
            *service("db", 0, 1, datacenter="dc3"),
        ],
        shows(HEALTHY | {"Services down": 1}),
    ),
    "datacenter is down": (
        SEEN + datacenter("dc2", 0) + series("shoal_member_failed", 1, member="b", datacenter="dc2"),
        shows(HEALTHY | {"Datacenters down": 1}) + draws("Datacenters down or unobserved", '{datacenter="dc2"}'),
    ),
    "datacenter has left": (SEEN + datacenter("dc2", 0), shows(HEALTHY)),
    "datacenter is unobserved": (
        SEEN + datacenter("dc2", when=UNTIL_FAILURE),
        shows(HEALTHY | SERVICES_UNKNOWN | {"Datacenters unobserved": 1})
        + draws("Datacenters down or unobserved", '{datacenter="dc2"}'),
    ),
    "a known outage shows beside an unobserved datacenter": (
        SEEN + datacenter("dc2", when=UNTIL_FAILURE) + service("db", 0, 1),
        shows({"Services down": 1}),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_panels_show_the_situation(tmp_path, case):
    check(tmp_path, *CASES[case])
