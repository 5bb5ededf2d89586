"""The promise that status is healthy only when the cluster is, and always when it is.

Like `oracle`, this module takes no rule from the product.
"""

from collections import Counter
from itertools import combinations
from math import inf
from typing import Any

from shoal.simulations.histories import bounds
from shoal.simulations.histories.alarms import ANY_DATACENTER
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.disks import Disks
from shoal.simulations.histories.expectations import NEVER
from shoal.simulations.histories.lateness import is_behind
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.maintenance import may_report_failure
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import View
from shoal.simulations.histories.wording import join, names_of
from shoal.simulations.operations.machine import CHANGING_SERVICE, DEPLOYED_SERVICE

FAILURES_OF_FLAPPING = 2
"""A member that went down this often may be reported as flapping after it has recovered."""


class TrueStatus:
    """Checks the verdict of a status report, and that each of its findings has a cause."""

    def __init__(self, ledger: Ledger, disks: Disks, *, is_skewed: bool) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._disks = disks
        self._is_skewed = is_skewed

    def check(self, node: Observer, status: Any, asked_at: float) -> Breaches:
        """Check a report against the node's view and the truth."""
        assert node.view is not None
        if +Counter(status["members"]) != Counter(member.status for member in node.view.members.values()):
            yield "one-story/status", f"status counts {status['members']}, unlike the member list"
        is_quiet = asked_at > self._truth.stepped_at + self._truth.seconds(bounds.RECOVERY)
        problem = _find_shown_problem(node, node.view) or (
            self._find_hidden_problem(node, asked_at) if is_quiet else ""
        )
        if status["verdict"] == "healthy" and problem:
            yield "true-status/healthy", f"status is healthy, although {problem}"
        is_nearly_full = node.catalog_use()[0] >= bounds.WARNING_SHARE
        if is_quiet and is_nearly_full and all(one["kind"] != "catalog-full" for one in status["findings"]):
            yield "catalog/unwarned", "status does not warn that the catalog is nearly full"
        is_well = not problem and not may_report_failure(node, node.view)
        if is_quiet and is_well and self._has_converged(node, asked_at):
            for finding in status["findings"]:
                if not (self._is_true_finding(node, finding, asked_at) or self._disks.explains(finding)):
                    yield "true-status/unhealthy", f"nothing is wrong, but status says: {finding['summary']}"

    def _find_hidden_problem(self, node: Observer, asked_at: float) -> str:
        unannounced = [member for member in node.run.live_since if member.announced_until == -inf]
        live = [member for member in unannounced if not _may_end_quietly(member) or member in node.paths.connected]
        if absent := set(live) - node.paths.connected:
            return f"{names_of(absent)} is down or unreachable"
        for one, other in combinations((node.member, *live), 2):
            if not self._truth.has_both(one, other):
                return f"the link between {one.name} and {other.name} is blocked"
        possible = self._ledger.expectations.possible(node.member, CHANGING_SERVICE, asked_at)
        may_be_ignored = NEVER in possible or node.member.may_seem_in_maintenance
        if node.member.check == "critical" and not may_be_ignored:
            return f"the check of {CHANGING_SERVICE} is critical"
        return ""

    def _has_converged(self, node: Observer, asked_at: float) -> bool:
        """Return whether all connected nodes have listed exactly each other, in complete views, for a while."""
        steady_at = asked_at - self._truth.seconds(bounds.SPREAD)
        return all(
            one.view is not None
            and not is_behind(one)
            and one.run.partial_at < min(steady_at, asked_at - bounds.STATUS_CACHE_S)
            and self._ledger.losses[one.member].may_doubt_until < asked_at
            and one.run.live_since.keys() == one.paths.connected
            and all(since < steady_at for since in one.run.live_since.values())
            for one in (node, *self._ledger.peers_of(node))
        )

    def _may_lack_expected(self, node: Observer, name: str, asked_at: float) -> bool:
        """Return whether a service may be expected in a place where the node has no usable instance of it."""
        members = [one for one in (node.member, *node.paths.connected) if not one.may_seem_in_maintenance]
        served = {member.datacenter for member in members if name in member.usable_services}
        if served:
            served.add(ANY_DATACENTER)
        required = self._ledger.expectations.may_be_required(node.member, name, asked_at)
        return any(service.datacenter not in served for service in required)

    def _is_true_finding(self, node: Observer, finding: Any, asked_at: float) -> bool:
        members = self._truth.members
        match finding["kind"]:
            case "seeds-silent":
                has_other_seeds = bool(node.member.seeds - {node.member.host})
                return has_other_seeds and not node.paths.connected
            case "not-joined":
                return node.is_out
            case "clock-skew":
                return self._is_skewed
            case "service-down" if any(self._may_lack_expected(node, name, asked_at) for name in finding["services"]):
                return True
            case "service-down" | "service-degraded":
                return any(member.check == "critical" or member.instances[DEPLOYED_SERVICE] for member in members)
            case "service-lost" | "datacenter-down":  # `bystanders` says which of these are true
                return any(member.is_ephemeral for member in members)
            case "small-mtu":
                recheck_s = self._truth.seconds(bounds.path_recheck(len(members))) + bounds.STATUS_CACHE_S
                recent = self._ledger.conditions.since(node.member, self._truth.now - recheck_s)
                return any(one.narrow for one in recent)
            case "catalog-full":
                return node.catalog_use()[1] >= bounds.WARNING_SHARE
            case "member-flapping":
                crashes = Counter({member.name: member.crash_count for member in members})
                counts = crashes | node.failure_counts
                return all(counts[name] >= FAILURES_OF_FLAPPING for name in finding["members"])
        return self._is_true_of_devices(node, finding)

    def _is_true_of_devices(self, node: Observer, finding: Any) -> bool:
        named = [one for one in (node.member, *node.paths.connected) if one.name in finding["members"]]
        devices = [member for member in named if member.is_device]
        if finding["kind"] == "service-unreachable":
            return any(set(device.services).intersection(finding["services"]) for device in devices)
        return finding["kind"] == "no-gateway" and not all(self._truth.uplinks[one].has_link for one in devices)


def _may_end_quietly(member: Member) -> bool:
    """Return whether the end of a member may raise no finding, either before or after its verdict."""
    return member.is_ephemeral or member.may_seem_in_maintenance


def _find_shown_problem(node: Observer, view: View) -> str:
    if view.is_partial:
        return "the view is partial"
    if not view.is_ready:
        return "/readyz fails"
    excused = {member.id for member in node.others if _may_end_quietly(member)}
    failed = [one.name for id, one in view.members.items() if one.status == "failed" and id not in excused]
    return f"{join(failed)} has failed" if failed else ""
