"""Combines the members' reports with this node's own view into a verdict."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Literal, get_args

from shoal.api.answers.status import FindingAnswer, StatusAnswer
from shoal.api.facade.members import MemberView
from shoal.api.facade.metric_types import Metric, Sample
from shoal.api.facade.moments import format_moment
from shoal.api.facade.status.differences import (
    compare,
    compare_clocks,
    compare_names,
    compare_settings,
    compare_versions,
)
from shoal.api.facade.status.finding import Finding, Kind, condense, list_names
from shoal.api.facade.status.outages import Outages
from shoal.api.facade.status.reachability import PATH_FAULTS, diagnose_members
from shoal.api.facade.status.report import Problem, Report
from shoal.api.facade.status.self_check import OWN_KINDS, Subjects, check_self
from shoal.api.facade.status.services import ServiceHealth, ServiceState
from shoal.api.facade.status.survey import Surveyor
from shoal.node.node import Node
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.scheduler import Steps, gather
from shoal.node.transport.path_check import PathCheck
from shoal.protocol.status import Status
from shoal.protocol.ulid import format_ulid

SYNC_OBSTACLES = (Kind.ISOLATED, Kind.TCP_BLOCKED)
"""The findings that explain why their members have an incomplete view."""
PEERS_MIN = 2
"""Silent peers that suggest a fault at this node."""
SERVICES_HIDDEN = "Services were not checked, because the token lacks the service:read scope."


class ClusterStatus:
    """The cluster's health. Call `survey.refresh` before `assess`."""

    def __init__(self, node: Node, facade: Subjects) -> None:
        self._node = node
        self._facade = facade
        paths = PathCheck(node.driver, node.streams)
        self._check_self = partial(check_self, node, facade, paths)
        self._outages = Outages(node)
        self.survey = Surveyor(node, paths, self._check_self)

    def assess(self, with_services: bool, *, has_acl: bool) -> Steps[StatusAnswer]:
        """Find the problems. Only the other members' reports come from the cache."""
        facade, survey, own = self._facade, self.survey.latest, self._check_self()
        members = yield from gather(facade.members.all())
        services = ServiceHealth()
        if with_services:
            yield from services.read(facade.catalog)
            for member in members:
                if member.serf_status is Status.FAILED:
                    services.add_lost(member.name, self._node.history.earlier_services.get(member.name, ()))

        names, own_id = {member.id: member.name for member in members}, facade.members.local_id
        live = [member for member in members if member.serf_status is Status.ALIVE]
        asked = [one for one in live if survey.asked.get(one.id) == one.begun and not one.is_local]
        reports = {one.id: survey.reports[one.id] for one in asked if one.id in survey.reports} | {own_id: own}
        outdated = survey.outdated & {one.id for one in asked}
        silent = {one.id for one in asked if one.restarting_until is None} - reports.keys() - outdated
        by_name = {names[id]: reports[id] for id in sorted(reports)}  # oldest first, so that all nodes break ties alike
        yield

        findings: list[Finding] = []
        is_shut_out = own.has(Kind.ISOLATED) or (own.has(Kind.NOT_JOINED) and bool(self._node.streams.refusals.latest))
        has_conflict = own.has(Kind.ADDRESS_CONFLICT)
        hears_nobody = len(reports) == 1 and not (outdated or own.paths or is_shut_out or has_conflict)
        if hears_nobody and len(silent) >= (1 if self._node.completeness.cut_off_reason else PEERS_MIN):
            summary = f"{names[own_id]} may be cut off from the cluster: no other member responded."
            findings.append(Finding(Kind.ISOLATED, summary, (names[own_id],), is_critical=True))
        elif not is_shut_out:  # otherwise everything else seems to be down
            unexplained = set() if has_conflict or own.has(Kind.ADDRESS_UNREACHABLE) else silent
            findings += diagnose_members(members, reports, unexplained, self._outages)
            findings += yield from gather(services.findings())
        unable_to_sync = {name for one in findings if one.kind in SYNC_OBSTACLES for name in one.members}
        findings = [*_merge_problems(by_name, unable_to_sync), *findings]
        yield
        offsets = {names[id]: (0.0, 0.0) if id == own_id else survey.offsets[id] for id in reports}
        findings += compare_clocks(offsets)
        findings += compare_versions(live, outdated)
        findings += compare_settings(by_name)
        findings += compare_names(live, self._disputed_names())
        statuses, states = Counter(member.status for member in members), services.counts()
        findings = condense((yield from gather(map(services.add_consequences, findings))))
        notes = list(self._notes(live, by_name, services))
        return StatusAnswer(
            verdict=_verdict(findings),
            time=format_moment(wall_time()),
            node=names[own_id],
            members={status.value: statuses[status] for status in Status},
            services={state: states[state] for state in get_args(ServiceState)},
            findings=list(map(_finding_answer, findings)),
            notes=notes if with_services else [*notes, SERVICES_HIDDEN],
            asked=len(reports) + len(silent) + len(outdated),
            responded=len(reports),
            unresponsive=sorted(names[id] for id in silent),
            outdated=sorted(names[id] for id in outdated),
            security={
                "acl": has_acl,
                "tls": self._node.config.uses_tls,
                "operator_key": self._node.config.revocation_operator_key is not None,
            },
        )

    def _disputed_names(self) -> dict[str, str]:
        membership = self._node.membership
        return {format_ulid(one.id): one.name for one in membership if membership.names.is_disputed(one.name)}

    def _notes(self, live: list[MemberView], reports: Mapping[str, Report], services: ServiceHealth) -> Iterator[str]:
        if self._node.is_partial and not self._node.is_isolated:
            yield "This node is not in sync with the cluster yet, so its view may be incomplete."
        if services.in_maintenance:
            yield f"In maintenance: {list_names(services.in_maintenance)}."
        if restarting := [member.name for member in live if member.restarting_until is not None]:
            yield f"Restarting: {list_names(restarting)}."
        # Each member announces its own stop grace period, so a difference does no harm.
        periods = {name: f"{report.stop_grace_s:g} s" for name, report in reports.items()}
        yield from (one.summary for one in compare(Kind.GRACE_PERIODS_DIFFER, "Stop grace periods", periods))

    def measure(self) -> Metric:
        """Return the findings that need no survey as a metric."""
        own = self._check_self()
        found = {kind: own.has(kind) for kind in OWN_KINDS}
        for condition, (kind, _) in PATH_FAULTS.items():
            found[kind] = condition in own.paths.values() and not found[Kind.ADDRESS_UNREACHABLE]
        found[Kind.MEMBER_FLAPPING] = bool(self._outages.flapping().difference(self._outages.unreachable()))
        samples = tuple(Sample(float(is_found), {"kind": kind.value}) for kind, is_found in found.items())
        return Metric("shoal_finding", "1 for each problem that this node has found, by kind.", "gauge", samples)


def _verdict(findings: Sequence[Finding]) -> Literal["healthy", "degraded", "critical"]:
    if not findings:
        return "healthy"
    return "critical" if any(finding.is_critical for finding in findings) else "degraded"


def _finding_answer(finding: Finding) -> FindingAnswer:
    return FindingAnswer(
        kind=finding.kind,
        severity="critical" if finding.is_critical else "warning",
        summary=finding.summary,
        members=finding.members,
        services=finding.services,
        advice=finding.advice,
    )


def _merge_problems(reports: Mapping[str, Report], unable_to_sync: set[str]) -> Iterator[Finding]:
    reporters: defaultdict[Problem, set[str]] = defaultdict(set)
    for name, report in reports.items():
        for problem in report.problems:
            if problem.kind != Kind.NOT_SYNCED or name not in unable_to_sync:
                reporters[problem].add(name)
    for problem, names in reporters.items():
        summary = f"{list_names(names)}: {problem.text}."
        yield Finding(problem.kind, summary, tuple(sorted(names)), is_critical=problem.is_critical)
