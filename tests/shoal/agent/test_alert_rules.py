"""Runs examples/alerts.yml in promtool: every status finding has its alert, and one outage is one alert.

A timeline has one character per minute: a digit is a value, and a dot means that the series is absent.
"""

import json
import re
from itertools import zip_longest

import pytest

from shoal.api.facade.status.finding import Kind
from tests.api.memory_node import MemoryNode
from tests.clients.client_process import find_program
from tests.support import programs
from tools.pages.metrics_page import RULES

MINUTES = 65
"""Longer than any rule waits. A timeline's last character lasts until then."""


def raw(metric, values, instance="a", **labels):
    """The series starts after one minute, because some rules take a timestamp of 0 to mean "never"."""
    pairs = ",".join(f'{key}="{value}"' for key, value in {"job": "shoal", "instance": instance, **labels}.items())
    return [{"series": f"{metric}{{{pairs}}}", "values": f"_ {values}"}]


def series(metric, timeline, instance="a", **labels):
    values = " ".join(timeline.ljust(MINUTES + 1, timeline[-1])).replace(".", "stale")
    return raw(metric, values, instance, **labels)


def down_seconds(instance, timeline, live_members, datacenter):
    values = []
    age_s = 0
    for state, live in zip(*(one.ljust(MINUTES + 1, one[-1]) for one in (timeline, live_members)), strict=True):
        is_down = state in "dkl" and live != "0"
        values.append(str(age_s) if is_down else "stale")
        age_s = age_s + 60 if is_down else 0
    return raw("shoal_service_down_seconds", " ".join(values), instance, datacenter=datacenter, service="db")


def exporter(instance, timeline, live=3, datacenter="dc1"):
    """Report `db` as (p)assing, (w)arning, (h)alf failing, (d)own, in (m)aintenance, (r)emoved or (l)ost.

    With `k` all its hosts are dead, and with `o` one is. `live` is a number or a timeline.
    """

    def gauge(metric, values, **labels):
        digits = timeline.translate(str.maketrans("pwhdmrkol", values))
        return series(metric, digits, instance, datacenter=datacenter, **labels)

    counts = zip_longest(timeline, str(live).ljust(len(timeline), str(live)[-1]), fillvalue=timeline[-1])
    live_members = "".join("." if state == "." else count for state, count in counts)
    site_verdicts = "".join(count if count == "." else str(int(count == "0")) for count in live_members)
    return [
        *series("shoal_datacenter_live_members", live_members, instance, datacenter=datacenter),
        *series("shoal_datacenter_down", site_verdicts, instance, datacenter=datacenter),
        *gauge("shoal_service_down", "00010.101", service="db"),
        *down_seconds(instance, timeline, live_members, datacenter),
        *gauge("shoal_service_instances", "20100.010", service="db", health="passing"),
        *gauge("shoal_service_instances", "02000.000", service="db", health="warning"),
        *gauge("shoal_service_instances", "00120.211", service="db", health="critical"),
        *gauge("shoal_service_instances", "00002.000", service="db", health="maintenance"),
        *gauge("shoal_service_failing_nodes", "02120.000", service="db"),
    ]


def failed(member, timeline="1", instance="a", **labels):
    return series("shoal_member_failed", timeline, instance, member=member, **labels)


def members(instance, oldest="1", **timelines):
    """Return the series of a scraped agent that counts its members by status."""
    inputs = series("shoal_awareness", "0", instance) + series("up", "1", instance)
    inputs += series("shoal_members_excused", "0", instance) + series("shoal_oldest_member_hash", oldest, instance)
    for status, timeline in ({"failed": "0", "left": "0"} | timelines).items():
        inputs += series("shoal_members", timeline, instance, status=status)
    return inputs


FAILED = series("shoal_members", "1", status="failed") + series("shoal_members_excused", "0")
B_FAILED = FAILED + failed("b", datacenter="dc1")
B_DOWN = series("up", "0", "b", node="b")
B_UNSCRAPED = B_DOWN + series("shoal_live_peer", "1", member="b")
PARTIAL = series("shoal_view_partial", "1")
NODE_CHECK = series("shoal_datacenter_failing_node_checks", "1", datacenter="dc1")
LATE = [
    *raw("shoal_timer_lateness_seconds_bucket", f"0+0x{MINUTES}", le="0.5"),
    *raw("shoal_timer_lateness_seconds_bucket", f"0+9x{MINUTES}", le="+Inf"),
]

ALERTS = {
    Kind.ISOLATED: ("NodeIsolated", series("shoal_isolated", "1") + PARTIAL + FAILED),
    Kind.NOT_JOINED: ("NotJoined", PARTIAL),
    Kind.NOT_SYNCED: ("NotSynced", PARTIAL),
    Kind.MEMBER_FAILED: ("MemberFailed", B_FAILED + B_DOWN + exporter("a", "o")),
    Kind.MEMBER_FLAPPING: ("MemberFlapping", []),
    Kind.ADDRESS_UNREACHABLE: ("AddressUnreachable", []),
    Kind.ADDRESS_CONFLICT: ("AddressConflict", []),
    Kind.UDP_BLOCKED: ("PathFaulty", []),
    Kind.SMALL_MTU: ("PathFaulty", []),
    Kind.SERVICE_DOWN: ("ServiceDown", exporter("a", "d") + exporter("b", "d")),
    Kind.SERVICE_LOST: ("ServiceDown", exporter("a", "l") + exporter("b", "l")),
    Kind.DATACENTER_DOWN: ("DatacenterDown", B_FAILED + B_DOWN + exporter("a", "k", live=0)),
    Kind.SERVICE_DEGRADED: ("ServiceDegraded", exporter("a", "h") + exporter("b", "h")),
    Kind.NODE_CHECK_FAILING: ("NodeCheckFailing", NODE_CHECK + exporter("a", "o")),
    Kind.ROTATION_UNFINISHED: ("KeyChangeStuck", series("shoal_cluster_keys", "2")),
    Kind.CATALOG_FULL: ("CatalogFull", PARTIAL),
    Kind.CHANGES_MISSING: ("ChangesLate", PARTIAL),
    Kind.CHANGES_DELAYED: ("ChangesLate", []),
    Kind.TIMERS_LATE: ("TimersLate", LATE),
    Kind.DISK_FAILING: ("StateNotStored", series("shoal_state_stored", "0")),
    Kind.CRASHED: ("InternalError", []),
    Kind.INTERNAL_ERROR: ("InternalError", []),
    Kind.WEBHOOK_BACKLOG: ("WebhookBacklog", []),
    Kind.RELOAD_REJECTED: ("ReloadRefused", series("shoal_config_reloaded", "0")),
    Kind.CERTIFICATE_EXPIRING: (
        "CertificateExpires",
        series("shoal_certificate_expires_seconds", "1") + series("shoal_certificate_notice_seconds", "9"),
    ),
    Kind.CERTIFICATE_NOT_RENEWED: ("CertificateInvalid", []),
    Kind.CERTIFICATE_LACKS_ADDRESS: ("CertificateInvalid", []),
    Kind.CA_NOT_VALID: ("CertificateInvalid", []),
    Kind.NO_SIGNER: ("NoSigner", []),
    Kind.TOKEN_EXPIRING: ("TokenExpires", []),
    Kind.LICENSE_EXPIRING: ("LicenseExpires", series("shoal_license_expires_seconds", "9")),
}
"""Each finding's alert, with the series that show the problem besides `shoal_finding`."""

NO_ALERT = {
    Kind.SEEDS_SILENT: "It is normal while a cluster is set up. After a restart, the silent members have alerts.",
    Kind.MEMBER_UNRESPONSIVE: "It describes one status query. A member that stays silent raises ShoalMemberFailed.",
    Kind.TCP_BLOCKED: "Only the status query tests TCP. Missed syncs raise ShoalNotSynced or ShoalViewsDiffer.",
    Kind.PATH_BLOCKED: "Only the status query tests paths. Other members relay, or else ShoalPartition fires.",
    Kind.NO_GATEWAY: "Nothing reaches such a member, so the others soon raise ShoalMemberFailed.",
    Kind.SERVICE_UNREACHABLE: "It takes a query to the service's host, and arises only when a service is set up.",
    Kind.NAME_CONFLICT: "Both members keep working, under distinct names.",
    Kind.CLOCK_SKEW: "It takes a query to every member. Failure detection does not depend on the clocks.",
    Kind.VERSIONS_DIFFER: "It is normal during an upgrade of any length. shoal_build_info has the versions.",
    Kind.PROFILES_DIFFER: "It takes a query to every member, and arises only when an operator changes settings.",
    Kind.GRACE_PERIODS_DIFFER: "It takes a query to every member, and changes only how soon a failure is declared.",
    Kind.OPERATOR_KEYS_DIFFER: "It takes a query to every member, and matters only to an operator's signed commands.",
    Kind.CAS_DIFFER: "It takes a query to every member, and is normal while an operator replaces the CA.",
}

DOWN = {"ServiceDown": "01"}
SCENARIOS = {
    "recovery": (exporter("a", "pdddp") + exporter("b", "pdddp"), {"ServiceDown": "00110"}),
    "exporter dies": (exporter("a", "d.") + exporter("b", "d") + exporter("c", "...d"), DOWN),
    "all exporters are replaced": (exporter("a", "dd.") + exporter("b", "......d"), DOWN),
    "exporters report no service health": (
        series("shoal_datacenter_live_members", "3", datacenter="dc1"),
        {"ServicesNotMonitored": "0" * 10 + "1"},
    ),
    "datacenter dies during an outage": (
        exporter("a", "ddk", live="330") + failed("b", "..1", datacenter="dc1"),
        DOWN | {"DatacenterDown": "0001"},
    ),
    "datacenter returns one host at a time": (
        exporter("a", "k" * 10 + "p", live="0" * 9 + "13") + failed("b", "1" * 10 + ".", datacenter="dc1"),
        {"DatacenterDown": "0" + "1" * 8 + "0"},
    ),
    "dead datacenter is removed": (
        exporter("a", "kkk.", live=0) + failed("b", "111.", datacenter="dc1") + exporter("a", "p", datacenter="dc2"),
        {"DatacenterDown": "0" + "1" * 11 + "0"},
    ),
    "dead datacenter is removed, and its source of discovery keeps its target": (
        exporter("a", "kkk.", live=0)
        + failed("b", "111.", datacenter="dc1")
        + exporter("a", "p", datacenter="dc2")
        + members("a", alive="1", failed="1110")
        + B_DOWN,
        {"DatacenterDown": "0" + "1" * 11 + "0"},
    ),
    "token loses service:read": (exporter("a", "dd."), DOWN),
    "only exporter is not scraped": (
        exporter("b", "dd.") + series("up", "110", "b") + exporter("a", "p", datacenter="dc2"),
        DOWN | {"MemberNotScraped": "0" * 7 + "1"},
    ),
    "newest exporter is briefly the only trusted one": (exporter("a", "k") + exporter("b", "..r", live="3343"), DOWN),
    "crash loop": (exporter("a", "pd" * 15), {"ServiceFlapping": "0" * 13 + "1"}),
    "long outage is no crash loop": (exporter("a", "d" * 9 + "p"), {"ServiceDown": "0" + "1" * 8 + "0"}),
    "new exporter never knew the dead hosts": (exporter("a", "k") + exporter("b", "..r"), DOWN),
    "passing elsewhere": (exporter("a", "d") + exporter("b", "p", datacenter="dc2"), DOWN),
    "cut between sites": (exporter("a", "p") + exporter("b", "k", live=0), {}),
    "minority misses a removal": (exporter("a", "r") + exporter("b", "k", live=2), {}),
    "removed while down": (exporter("a", "dddr"), {"ServiceDown": "0110"}),
    "maintenance": (exporter("a", "pm") + exporter("b", "pm.k"), {}),
    "deploy": (exporter("a", "phhhhhhdhhp"), {}),
    "restart": (exporter("a", "pd...p") + series("up", "110001", node="a"), {}),
    "only warnings": (exporter("a", "w" * 12 + "..w"), {"ServiceDegraded": "0" * 10 + "1"}),
    "degraded, then down": (
        exporter("a", "h" * 12 + "d"),
        {"ServiceDegraded": "0" * 10 + "110", "ServiceDown": "0" * 13 + "1"},
    ),
    "live member is not scraped": (B_UNSCRAPED + exporter("a", "d"), DOWN | {"MemberNotScraped": "000001"}),
    "one is dead and another is not scraped": (
        B_FAILED + B_DOWN + series("up", "0", "c", node="c") + series("shoal_live_peer", "1", member="c"),
        {"MemberFailed": "01", "MemberNotScraped": "000001"},
    ),
    "only one exporter knows an excuse": (
        failed("b", instance="c", datacenter="dc1")
        + B_FAILED
        + series("shoal_member_excused", "1", datacenter="dc1", member="b", reason="maintenance"),
        {},
    ),
    "outdated list has a live member's former address": (B_UNSCRAPED + series("up", "1", "c", node="b"), {}),
    "oldest hosts are replaced one after another": (members("a", "123456789") + members("b", "234567899"), {}),
    "the other side of a cut names live members": (
        exporter("a", "p") + exporter("b", "k", live=0) + failed("a", instance="b", datacenter="dc1"),
        {},
    ),
    "only peer fails after a scale-down": (
        members("a", alive="321", left="01", failed="001"),
        {"MemberFailed": "0001", "Alone": "0" * 7 + "1"},
    ),
    "partition long after a scale-down": (
        members("a", alive="2", left="3") + members("b", "1" * 6 + "2", alive="2", left="3"),
        {"Partition": "0" * 8 + "1"},
    ),
    "member that raised a cluster's alert is not scraped": (
        series("shoal_finding", "111.", "b", kind="catalog-full") + series("up", "111" + "0" * 9 + "1", "b"),
        {"CatalogFull": "0" + "1" * 11 + "0", "MemberNotScraped": "0" * 8 + "11110"},
    ),
    "node with an alert is removed": (
        series("shoal_state_stored", "000.", "b") + series("up", "1110.", "b"),
        {"StateNotStored": "11110"},
    ),
    "dead static target": (B_FAILED + series("up", "0", "b"), {"MemberFailed": "01"}),
    "dead host that no exporter names": (FAILED + B_DOWN, {"MemberFailed": "01"}),
    "another job's target": (series("up", "0", job="web") + series("shoal_awareness", "0"), {}),
    "no exporter is scraped": (
        series("shoal_exported_datacenters", "0") + series("shoal_view_partial", "0"),
        {"ServicesNotMonitored": "0" * 10 + "1"},
    ),
}
"""The input, and a timeline of how many alerts of each name are firing."""

TARGETS = {
    "never any target": ([], {"ClusterNotScraped": "01"}),
    "cold start": (series("up", ".1"), {}),
    "cold start with a cluster label": (series("up", ".1", cluster="east"), {}),
    "job has another name": (series("up", "1", job="agents") + series("shoal_awareness", "0", job="agents"), {}),
    "job with another name fails": (
        series("up", "110", job="agents") + series("shoal_awareness", "00.", job="agents"),
        {"ClusterNotScraped": "0001"},
    ),
    "one of two clusters loses its targets": (
        series("up", "1", cluster="east") + series("up", "11" + "." * 8 + "1", "b", cluster="west"),
        {"ClusterNotScraped": "0000" + "1" * 6 + "0"},
    ),
    "targets gain a cluster label": (series("up", "11.") + series("up", "..1", cluster="east"), {}),
}
"""Like `SCENARIOS`, but without the healthy target that those have."""
HEALTHY_TARGET = series("up", "1", "healthy")

OTHER_ALERTS = {
    "ServiceFlapping": exporter("a", "p") + exporter("b", "d"),
    "ServicesNotMonitored": SCENARIOS["no exporter is scraped"][0],
    "MemberNotScraped": B_UNSCRAPED,
    "Partition": members("a", "1", alive="1") + members("b", "2", alive="1"),
    "ViewsDiffer": series("shoal_members", "2", status="alive") + series("shoal_members_agreeing", "1"),
    "Alone": series("shoal_members", "21", status="alive"),
    "NodeDoubtsItself": series("shoal_awareness", "3"),
    "DatagramsDropped": raw("shoal_datagrams_dropped_total", f"0+99x{MINUTES}", reason="key"),
    "DatagramsLost": raw("shoal_datagrams_lost_total", f"0+99x{MINUTES}"),
    "DatagramSendErrors": raw("shoal_datagram_send_errors_total", f"0+99x{MINUTES}"),
    "LogRecordsDropped": raw("shoal_log_records_dropped_total", f"0+99x{MINUTES}"),
    "JournalNotStored": series("shoal_finding", "1", kind="disk-failing"),
}
"""The input of each alert that no finding stands for."""
SILENT_MINUTES = 20
"""Longer than any rule looks back at the agents' metrics, except for ShoalAlone."""


def check_firing(directory, inputs, timelines, minutes):
    expected = {}
    for minute in minutes:
        counts = {name: int(timeline[: minute + 1][-1]) for name, timeline in timelines.items()}
        expected[minute] = [{"labels": f'{{alertname="Shoal{name}"}}', "value": n} for name, n in counts.items() if n]
    check_samples(directory, inputs, "alertname", expected)


def check_samples(directory, inputs, labels, expected):
    """Count the firing alerts by `labels`, at each minute in `expected`."""
    query = f'count by ({labels}) (ALERTS{{alertstate="firing"}})'
    checks = [
        {"expr": query, "eval_time": f"{minute + 1}m", "exp_samples": samples} for minute, samples in expected.items()
    ]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}
    path = directory / "test.yml"
    path.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
    tested = programs.run(find_program("promtool"), "test", "rules", str(path))
    assert tested.returncode == 0, tested.stdout + tested.stderr


def test_every_finding_has_an_alert_or_a_reason():
    assert sorted([*ALERTS, *NO_ALERT]) == sorted(Kind)


def test_every_alert_has_an_input():
    tested = {name for name, _ in ALERTS.values()} | {*OTHER_ALERTS, "ClusterNotScraped"}
    assert tested == set(re.findall(r"- alert: Shoal(\w+)", RULES.read_text()))


@pytest.mark.slow
async def test_each_problem_raises_only_its_alert_which_outlasts_the_data(tmp_path):
    """Each problem has its own cluster. All series end after `MINUTES`, as if Prometheus restarted without targets."""
    exported = {sample.labels["kind"] for sample in MemoryNode(1).status.measure().samples}
    problems = {name: (name, inputs) for name, inputs in OTHER_ALERTS.items()}
    for kind, (name, inputs) in ALERTS.items():
        finding = series("shoal_finding", "1", kind=kind) if kind in exported else []
        problems[kind] = name, inputs + finding

    all_inputs, raised, silent = [], [], []
    for cluster, (name, inputs) in problems.items():
        for one in inputs + HEALTHY_TARGET:
            all_inputs.append(one | {"series": one["series"].replace("{", f'{{cluster="{cluster}",')})
        raised.append({"labels": f'{{alertname="Shoal{name}",cluster="{cluster}"}}', "value": 1})
        silent.append({"labels": f'{{alertname="ShoalClusterNotScraped",cluster="{cluster}"}}', "value": 1})
    check_samples(
        tmp_path, all_inputs, "alertname, cluster", {MINUTES: raised, MINUTES + SILENT_MINUTES: raised + silent}
    )


@pytest.mark.slow
def test_certificate_alert_follows_the_notice_of_each_member(tmp_path):
    """Each case has the hours left, the hours of notice, whether a renewal is failing, and the alert."""
    cases = {
        "fresh": (72, 18, False, None),
        "short": (17, 18, False, "Expires"),
        "invalid": (-1, 18, False, "Expires"),
        "late": (300, 336, True, "Expires"),
        "renumbered": (300, 100, True, "Invalid"),
    }
    inputs, raised = [], []
    for cluster, (left_h, notice_h, is_failing, alert) in cases.items():
        inputs += series("up", "1", cluster=cluster)
        inputs += series("shoal_finding", str(int(is_failing)), cluster=cluster, kind="certificate-not-renewed")
        for name, hours in (("expires", left_h), ("notice", notice_h)):
            inputs += raw(f"shoal_certificate_{name}_seconds", f"{hours * 3600}+0x{MINUTES}", cluster=cluster)
        if alert:
            raised.append({"labels": f'{{alertname="ShoalCertificate{alert}",cluster="{cluster}"}}', "value": 1})
    check_samples(tmp_path, inputs, "alertname, cluster", {10: raised})


@pytest.mark.slow
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_alerts_minute_by_minute(tmp_path, scenario):
    inputs, timelines = SCENARIOS[scenario]
    check_firing(tmp_path, inputs + HEALTHY_TARGET, timelines, range(20))


@pytest.mark.slow
@pytest.mark.parametrize("scenario", TARGETS)
def test_silence_of_a_whole_cluster(tmp_path, scenario):
    check_firing(tmp_path, *TARGETS[scenario], range(20))


@pytest.mark.slow
@pytest.mark.parametrize("promtool", ["promtool", "promtool-2.42"])
def test_rules_are_valid_and_pass_the_example_tests(promtool):
    for arguments in (("check", "rules", "--lint-fatal", RULES.name), ("test", "rules", "alerts_test.yml")):
        checked = programs.run(find_program(promtool), *arguments, cwd=RULES.parent)
        assert checked.returncode == 0, checked.stdout + checked.stderr
