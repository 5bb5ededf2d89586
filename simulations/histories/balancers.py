"""Every error ends: the last hosts of a cluster list what they can reach, without an operator's help.

The other rules forbid wrong results, which a node could also satisfy by failing every request. Suppose that three hosts
run `web`, and two lose power for good. A load balancer on the third keeps its routes for as long as the lists of
services are errors, so it sends requests to dead hosts, and never learns of a new service. The manual promises that
this ends within a minute of the loss, or 90 s in a cluster of four or five. Restarts do not renew that bound, and the
errors end sooner if the survivor meets another member.

    lists/error    A list fails after the bound.
    lists/contact  A list fails although the node is in contact with a member.
    lists/dead     A list has a healthy instance on a lost host after the bound.
    lists/stale    A list differs from what the node, or a member that it can reach, offers.

Each start is allowed a few seconds of errors, in which the node looks for its seeds and its former peers.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from shoal.simulations.histories import bounds
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.list_reads import CONSUL_CHECKS, NODE_ITSELF, NOMAD_SERVICES
from shoal.simulations.histories.observer import Observer, Run
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import Route, View
from shoal.simulations.operations.machine import CHANGING_SERVICE, SHARED_SERVICE


class Flaw(NamedTuple):
    """Something that is wrong in a view. It becomes a violation of its rule once the deadline has passed."""

    deadline: float
    rule: str
    text: str


@dataclass(slots=True)
class _Countdown:
    """The time until one node's lists must be right. It carries on across restarts."""

    run: Run | None = None
    began_at: float = -inf
    ends_at: float = -inf
    noticed_by: float = inf
    """A process that ends earlier may not have found out that it is alone, so the next start begins the countdown."""
    sampled_at: float = -inf
    company: set[Member] = field(default_factory=set)
    """The members that were connected to the node at the last sample."""
    member_count: int = 1
    """The size of the cluster at that sample. It includes the lost members that the node still listed as live."""
    has_left_alone: bool = False
    """Whether the node has left and returned since it last had company."""

    def begin(self, at: float, bound_s: float, noticed_by: float) -> None:
        self.began_at = at
        self.ends_at = max(self.ends_at, at + bound_s)
        self.noticed_by = noticed_by


class Balancers:
    """Checks the lists in the views of a history with the option `balancers`."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._truth = ledger.truth
        self._counts = counts
        self._countdowns: defaultdict[Member, _Countdown] = defaultdict(_Countdown)

    def find_flaws(self, node: Observer, view: View) -> Iterator[Flaw]:
        """Yield what is wrong in a node's lists. Call it for every sample, because it also follows the losses."""
        if not view.lists:
            return
        countdown = self._follow_losses(node)
        start_ends_at = node.member.started_at + bounds.start_s(self._truth.timeouts)
        loss_deadline = max(start_ends_at, countdown.ends_at)
        contact_deadline = max(start_ends_at, self._find_contact(node) + self._truth.seconds(bounds.CONTACT))
        errors_end_at = min(loss_deadline, contact_deadline)
        if self._truth.now > errors_end_at:
            self._counts["views whose lists must not fail"] += 1
        since = f"the last loss counts from {countdown.began_at:.1f} s"

        for name, routes in view.lists.items():
            if routes is None:
                yield Flaw(loss_deadline, "lists/error", f"{name} fails; {since}")
                text = f"{name} fails, although the node is in contact with a member"
                # Nomad's lookup of a service shows no health, so it fails while that service is shrinking.
                if not (name == NOMAD_SERVICES and view.is_shrinking):
                    yield Flaw(contact_deadline, "lists/contact", text)
                continue
            for member in self._truth.current.values():
                listed = _listed_services(routes, member)
                text = f"{name} has {_show(listed)} on {member.name}"
                if member is not node.member and member not in node.paths.connected:
                    if listed:
                        yield Flaw(loss_deadline, "lists/dead", f"{text}; {since}")
                elif listed != (offered := _offered_services(name, member)) and not member.may_seem_in_maintenance:
                    deadline = max(errors_end_at, self._must_have_by(node, member))
                    yield Flaw(deadline, "lists/stale", f"{text}, instead of {_show(offered)}")

    def _follow_losses(self, node: Observer) -> _Countdown:
        """Begin the countdown again if the node has lost a member, or is new. A restart alone does not renew it."""
        truth, member = self._truth, node.member
        countdown = self._countdowns[member]
        company = set(node.paths.connected)
        has_lost_member = not countdown.company <= company
        bound_s = truth.seconds(bounds.right_lists(countdown.member_count))

        if countdown.run is not node.run:
            has_not_noticed = countdown.sampled_at < countdown.noticed_by
            # A node that leaves forgets what became of its peers. It finds their silence anew, but only once.
            is_first_leave = node.run.follows_leave and not countdown.has_left_alone
            countdown.has_left_alone |= node.run.follows_leave
            if has_lost_member or has_not_noticed or is_first_leave:
                countdown.begin(member.started_at, bound_s, member.started_at + bounds.start_s(truth.timeouts))
        elif has_lost_member:
            # The bound consists of the time for a verdict and the grace period.
            countdown.begin(truth.now, bound_s, truth.now + bound_s - truth.seconds(bounds.ISOLATION_GRACE))

        if company & node.run.live_since.keys():
            countdown.has_left_alone = False
        countdown.run = node.run
        countdown.company = company
        countdown.member_count = len(company | node.run.live_since.keys()) + 1
        countdown.sampled_at = truth.now
        return countdown

    def _find_contact(self, node: Observer) -> float:
        """Return the time since which the node has been in steady contact with some member, or infinity."""
        return min((_in_contact_since(node, member) for member in node.run.live_since), default=inf)

    def _must_have_by(self, node: Observer, member: Member) -> float:
        """Return when the node must list what a running member offers, or infinity if it has no way to find it."""
        truth = self._truth
        if member is node.member:
            return member.changed_at
        spread_s = truth.seconds(bounds.SPREAD)
        found_by = _in_contact_since(node, member) + spread_s
        if (recovery := node.run.must_know.get(member)) is not None:
            last_start_at = max(one.started_at for one in truth.running)
            found_by = min(found_by, recovery.at, last_start_at + truth.seconds(bounds.RIGHT_LISTS))
        return max(found_by, member.changed_at + spread_s)


def _in_contact_since(node: Observer, member: Member) -> float:
    """Return the time since which a member has been both reachable and listed as live, or infinity."""
    return max(node.run.live_since.get(member, inf), node.run.reachable_since.get(member, inf))


def _listed_services(routes: frozenset[Route], member: Member) -> set[str]:
    """Return the services that a list has on a member. Other rules cover deploys and external entries."""
    listed = {route.service for route in routes if route.machine in (member.name, member.host)}
    return listed & {NODE_ITSELF, SHARED_SERVICE, CHANGING_SERVICE, member.service}


def _offered_services(list_name: str, member: Member) -> set[str]:
    """Return the services that a list should have on a running member."""
    if list_name == CONSUL_CHECKS:  # only one service has a check
        return {NODE_ITSELF} | ({CHANGING_SERVICE} & set(member.usable_services))
    return {SHARED_SERVICE, CHANGING_SERVICE, member.service} & set(member.usable_services)


def _show(services: set[str]) -> str:
    return ", ".join(sorted(service or "a healthy node" for service in services)) or "nothing"
