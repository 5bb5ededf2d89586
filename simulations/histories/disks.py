"""The promises about a node whose disk is full or hung. Like `oracle`, this module takes no rule from the product.

    disk/effect      The node's own lookups lack a change to its services, checks or maintenance.
    disk/readiness   /readyz does not name the disk in time.
    disk/status      Status does not name the disk in time, at the node or at a member in contact with it.
    disk/recovery    /readyz still fails, although the disk has been repaired.

`disk_steps` checks the responses, the restarts and what survives them. A failing disk excuses nothing else, so the
usual rules make a drain reach the other nodes as fast as any change.
"""

from collections import Counter
from collections.abc import Iterator
from math import inf
from typing import Any

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.balancers import Flaw
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.staleness import find_stale, find_stale_instances
from shoal.simulations.histories.truth import Member, Truth
from shoal.simulations.histories.view import View

DISK_FINDING = "disk-failing"


class Disks:
    """Checks views and status reports. `counts` records how often the rules applied."""

    def __init__(self, truth: Truth, counts: Counter[str]) -> None:
        self._truth = truth
        self._counts = counts

    def find_flaws(self, member: Member, view: View) -> Iterator[Flaw]:
        """Yield what is wrong with a node's own view, and when that must end."""
        if (fault := member.disk_fault) is None:
            return
        self._counts["views during a disk fault"] += 1
        stale = find_stale(view, member) or find_stale_instances(view, member)
        if stale and not view.is_partial:  # a node that is starting holds its lookups
            text = f"{stale}; the node was changed at {member.changed_at:.1f} s"
            yield Flaw(rule="disk/effect", text=text, deadline=member.changed_at + bounds.PROMPT_S)
        if fault.is_failing and view.is_ready:
            text = f"/readyz passes, although no write has succeeded since {fault.first_write_at:.1f} s"
            yield Flaw(rule="disk/readiness", text=text, deadline=_must_be_reported_by(member))
        if not fault.is_failing and not view.is_ready and not view.is_partial:
            text = f"/readyz fails, although the disk was repaired at {fault.repaired_at:.1f} s"
            yield Flaw(rule="disk/recovery", text=text, deadline=fault.repaired_at + bounds.DISK_RECOVERY_S)

    def check_status(self, node: Observer, status: Any, asked_at: float) -> Breaches:
        """Check a status report, and the reason that /readyz gave just before it."""
        assert node.view is not None
        findings = [finding for finding in status["findings"] if finding["kind"] == DISK_FINDING]
        reported = {name for finding in findings for name in finding["members"]}
        for member in (node.member, *self._find_contacts(node)):
            if asked_at > _must_be_reported_by(member):
                self._counts["reports that must name a disk"] += 1
                if member.name not in reported:
                    yield "disk/status", f"status does not report the failing disk of {member.name}"
        if asked_at > _must_be_reported_by(node.member) and "disk" not in node.view.readiness:
            yield "disk/readiness", f"/readyz does not name the disk: {node.view.readiness}"

    def explains(self, finding: Any) -> bool:
        """Return whether a finding reports only disks that have a fault."""
        faulty = {member.name for member in self._truth.current.values() if member.disk_fault is not None}
        return finding["kind"] == DISK_FINDING and faulty.issuperset(finding["members"])

    def _find_contacts(self, node: Observer) -> list[Member]:
        """Return the members that a node can ask for their status."""
        running = node.run.live_since.keys() & node.paths.connected
        return [one for one in node.others if one in running and self._truth.has_both(node.member, one)]


def _must_be_reported_by(member: Member) -> float:
    fault = member.disk_fault
    if fault is None or not fault.is_failing:
        return inf
    return fault.first_write_at + bounds.DISK_NOTICE_S
