"""The promise about planned downtime. Like `oracle`, this module takes no rule from the product.

    maintenance/finding   Status reports a host that is down, or its own service, in its first hour of maintenance.

The promise binds only a node that has seen the maintenance, but then it holds across that node's restarts.
"""

from collections import Counter
from typing import Any

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.staleness import is_current
from shoal.simulations.histories.truth import Member, State
from shoal.simulations.histories.view import View


class Maintenance:
    """Follows which nodes know of each member's maintenance. `counts` records how often the rule applied."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._counts = counts

    def record(self, node: Observer, view: View) -> None:
        """Record the maintenance that a view shows, by leaving out the instances of a member that it is current on."""
        for member in node.run.up_to_date - {node.member}:
            if member.is_in_maintenance and member.has_initial_services and is_current(view, member):
                node.saw_maintenance_at.setdefault(member, self._truth.now)

    def expire(self) -> None:
        """Stop excusing the absence of a member's instances once every node has shown them again."""
        truth = self._truth
        for member in truth.running:
            if member.may_seem_in_maintenance and not member.is_in_maintenance:
                is_recent = truth.now < member.maintenance_changed_at + truth.seconds(bounds.SPREAD)
                member.may_seem_in_maintenance = is_recent or not self._is_current_everywhere(member)

    def _is_current_everywhere(self, member: Member) -> bool:
        nodes = [node for node in self._ledger.nodes.values() if node.member.has_process]
        return all(
            node.member.state is State.RUNNING and node.view is not None and is_current(node.view, member)
            for node in nodes
        )

    def check_status(self, node: Observer, status: Any, asked_at: float) -> Breaches:
        """Check a status report."""
        excused = [member for member in node.saw_maintenance_at if self._is_planned_downtime(member)]
        if not excused:
            return
        self._counts["reports during planned downtime"] += 1
        names = {member.name for member in excused}
        # An expected service is down whatever the cause.
        expectations = self._ledger.expectations
        services = {
            member.service
            for member in excused
            if not expectations.may_be_required(node.member, member.service, asked_at)
        }
        for finding in status["findings"]:
            if _blames(finding, names, services):
                yield "maintenance/finding", f"the downtime is planned, but status says: {finding['summary']}"

    def _is_planned_downtime(self, member: Member) -> bool:
        truth = self._truth
        began_at = member.maintenance_changed_at
        # The hour counts from the failure, which is later, and a jump of a clock may use it up.
        is_in_time = truth.clock_jumped_at < began_at and truth.now < began_at + bounds.PLANNED_DOWNTIME_S
        has_namesake = any(other is not member and other.name == member.name for other in truth.members)
        return member.is_in_maintenance and not member.has_process and is_in_time and not has_namesake


def may_report_failure(node: Observer, view: View) -> bool:
    """Return whether a node lists a member as failed whose maintenance may excuse that, but need not.

    The node may have missed the start of the maintenance. Or the maintenance ended so shortly before the failure that
    the node may or may not know.
    """
    failed = {id for id, listed in view.members.items() if listed.status == "failed"}
    for member in node.others:
        is_surely_excused = member.is_in_maintenance and member in node.saw_maintenance_at
        if member.id in failed and member.may_seem_in_maintenance and not is_surely_excused:
            return True
    return False


def _blames(finding: Any, names: set[str], services: set[str]) -> bool:
    """Return whether a finding reports the absence of some of these members or services."""
    match finding["kind"]:
        case "member-failed":
            return not names.isdisjoint(finding["members"])
        case "datacenter-down":  # it is true if any of its members has failed outside maintenance
            return bool(finding["members"]) and names.issuperset(finding["members"])
        case "service-down" | "service-lost":
            return not services.isdisjoint(finding["services"])
    return False
