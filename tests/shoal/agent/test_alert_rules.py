"""Runs examples/alerts.yml in promtool: every status finding has its alert, and one outage is one alert.

A timeline has one character per minute: a digit is a value, and a dot means that the series is absent.
"""

import json

import pytest

from shoal.api.facade.status.finding import Kind
from tests.api.memory_node import MemoryNode
from tests.clients.client_process import find_program
from tests.support import programs
from tools.pages.metrics_page import RULES

MINUTES = 65
"""Longer than any rule waits. A timeline's last character lasts until then."""


def raw(metric, values, instance="a", **labels):
    pairs = ",".join(f'{key}="{value}"' for key, value in {"job": "shoal", "instance": instance, **labels}.items())
    return [{"series": f"{metric}{{{pairs}}}", "values": values}]


def series(metric, timeline, instance="a", **labels):
    values = " ".join(timeline.ljust(MINUTES + 1, timeline[-1])).replace(".", "stale")
    return raw(metric, values, instance, **labels)


def exporter(instance, timeline, live=3, datacenter="dc1"):
    """Report `db` as (p)assing, (w)arning, (h)alf failing, (d)own, in (m)aintenance or (r)emoved.

    With `k` all its hosts are dead, and with `o` one is.
    """

    def gauge(metric, values, **labels):
        digits = timeline.translate(str.maketrans("pwhdmrko", values))
        return series(metric, digits, instance, datacenter=datacenter, **labels)

    return [
        *gauge("shoal_datacenter_live_members", str(live) * 8),
        *gauge("shoal_service_instances", "20100.01", service="db", health="passing"),
        *gauge("shoal_service_instances", "02000.00", service="db", health="warning"),
        *gauge("shoal_service_instances", "00120.21", service="db", health="critical"),
        *gauge("shoal_service_instances", "00002.00", service="db", health="maintenance"),
        *gauge("shoal_service_failing_nodes", "02120.00", service="db"),
    ]


FAILED = series("shoal_members", "1", status="failed")
B_FAILED = FAILED + series("shoal_member_failed", "1", member="b")
B_UNSCRAPED = series("up", "0", "b", node="b")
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
    Kind.MEMBER_FAILED: ("MemberFailed", B_FAILED + B_UNSCRAPED + exporter("a", "o")),
    Kind.MEMBER_FLAPPING: ("MemberFlapping", []),
    Kind.ADDRESS_UNREACHABLE: ("AddressUnreachable", []),
    Kind.ADDRESS_CONFLICT: ("AddressConflict", []),
    Kind.UDP_BLOCKED: ("PathFaulty", []),
    Kind.SMALL_MTU: ("PathFaulty", []),
    Kind.SERVICE_DOWN: ("ServiceDown", exporter("a", "d") + exporter("b", "d")),
    Kind.SERVICE_DEGRADED: ("ServiceDegraded", exporter("a", "h") + exporter("b", "h")),
    Kind.NODE_CHECK_FAILING: ("NodeCheckFailing", NODE_CHECK + exporter("a", "o")),
    Kind.ROTATION_UNFINISHED: ("KeyChangeStuck", series("shoal_cluster_keys", "2")),
    Kind.CATALOG_FULL: ("CatalogFull", PARTIAL),
    Kind.CHANGES_MISSING: ("ChangesLate", PARTIAL),
    Kind.CHANGES_DELAYED: ("ChangesLate", []),
    Kind.TIMERS_LATE: ("TimersLate", LATE),
    Kind.DISK_FAILING: ("StateNotStored", series("shoal_state_stored", "0")),
    Kind.WEBHOOK_BACKLOG: ("WebhookBacklog", []),
    Kind.RELOAD_REJECTED: ("ReloadRefused", series("shoal_config_reloaded", "0")),
    Kind.CERTIFICATE_EXPIRING: ("CertificateExpires", series("shoal_certificate_expires_seconds", "9")),
    Kind.CERTIFICATE_NOT_RENEWED: ("CertificateInvalid", []),
    Kind.CERTIFICATE_LACKS_ADDRESS: ("CertificateInvalid", []),
    Kind.CA_NOT_VALID: ("CertificateInvalid", []),
    Kind.NO_SIGNER: ("NoSigner", []),
    Kind.TOKEN_EXPIRING: ("TokenExpires", []),
    Kind.LICENSE_EXPIRING: ("LicenseExpires", series("shoal_license_expires_seconds", "9")),
}
"""Each finding's alert, with the series that show the problem besides `shoal_finding`."""

NO_ALERT = {
    Kind.MEMBER_UNRESPONSIVE: "It describes one status query. A member that stays silent raises ShoalMemberFailed.",
    Kind.TCP_BLOCKED: "Only the status query tests TCP. Missed syncs raise ShoalNotSynced or ShoalViewsDiffer.",
    Kind.PATH_BLOCKED: "Only the status query tests paths. Other members relay, or else ShoalPartition fires.",
    Kind.NAME_CONFLICT: "Both members keep working, under distinct names.",
    Kind.CLOCK_SKEW: "It takes a query to every member. Failure detection does not depend on the clocks.",
    Kind.VERSIONS_DIFFER: "It is normal during an upgrade of any length. shoal_build_info has the versions.",
    Kind.PROFILES_DIFFER: "It takes a query to every member, and arises only when an operator changes settings.",
    Kind.GRACE_PERIODS_DIFFER: "It takes a query to every member, and changes only how soon a failure is declared.",
    Kind.OPERATOR_KEYS_DIFFER: "It takes a query to every member, and matters only to an operator's signed commands.",
}

DOWN = {"ServiceDown": "01"}
SCENARIOS = {
    "recovery": (exporter("a", "pdddp") + exporter("b", "pdddp"), {"ServiceDown": "00110"}),
    "exporter dies": (exporter("a", "d.") + exporter("b", "d") + exporter("c", "...d"), DOWN),
    "all exporters are replaced": (exporter("a", "dd.") + exporter("b", "......d"), DOWN),
    "datacenter dies": (exporter("a", "p.") + exporter("b", "..k", live=0), {"ServiceDown": "0001"}),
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
        B_FAILED + B_UNSCRAPED + series("up", "0", "c", node="c"),
        {"MemberFailed": "01", "MemberNotScraped": "000001"},
    ),
    "dead static target": (B_FAILED + series("up", "0", "b"), {"MemberFailed": "01"}),
    "dead host among older releases": (FAILED + B_UNSCRAPED, {"MemberFailed": "01"}),
    "another job's target": (series("up", "0", job="web") + series("shoal_awareness", "0"), {}),
    "no exporter is scraped": (
        series("shoal_exported_datacenters", "0") + series("shoal_view_partial", "0"),
        {"ServicesNotMonitored": "0" * 10 + "1"},
    ),
}
"""The input, and a timeline of how many alerts of each name are firing."""


def check_firing(directory, inputs, timelines, minutes):
    checks = []
    for minute in minutes:
        counts = {name: int(timeline[: minute + 1][-1]) for name, timeline in timelines.items()}
        samples = [{"labels": f'{{alertname="Shoal{name}"}}', "value": n} for name, n in counts.items() if n]
        query = 'count by (alertname) (ALERTS{alertstate="firing"})'
        checks.append({"expr": query, "eval_time": f"{minute}m", "exp_samples": samples})
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}
    path = directory / "test.yml"
    path.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
    tested = programs.run(find_program("promtool"), "test", "rules", str(path))
    assert tested.returncode == 0, tested.stdout + tested.stderr


def test_every_finding_has_an_alert_or_a_reason():
    assert sorted([*ALERTS, *NO_ALERT]) == sorted(Kind)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ALERTS)
async def test_finding_raises_its_alert_and_no_other(tmp_path, kind):
    name, inputs = ALERTS[kind]
    if any(sample.labels["kind"] == kind for sample in MemoryNode(1).status.measure().samples):
        inputs = inputs + series("shoal_finding", "1", kind=kind)
    check_firing(tmp_path, inputs, {name: "1"}, [MINUTES])


@pytest.mark.slow
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_alerts_minute_by_minute(tmp_path, scenario):
    check_firing(tmp_path, *SCENARIOS[scenario], range(20))
