"""Which services are really down, and which were retired. The rules come from the manual's page on status.

Suppose that a job's host is switched off. If the job was deregistered a minute earlier, it is retired and must not
page. If it was still registered, it must page until `reap_after` has passed. If it was deregistered a millisecond
earlier, the other hosts may not have heard of that, and either result is right. So this module records an `Offer` for
each time that a member has had a service, and `may_page` and `must_page` leave a gap between them.

They can say this much only while the history is *orderly*: every fault hits a bystander, the other hosts merely come,
go and change their services, and enough of them stay to pass on what has happened.
"""

from dataclasses import dataclass
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.alarms import Service
from shoal.simulations.histories.expectations import NEVER, Expectations
from shoal.simulations.histories.history import PAGING_OPERATIONS, ROUTER_OPERATIONS, Operation, Step
from shoal.simulations.histories.truth import Member, State, Truth

KEEPERS_MIN = 2
"""The settled hosts that an orderly history always has, besides the bystanders. A single one could be isolated."""

_ORDERLY_OPERATIONS = (
    Operation.ADD,
    Operation.REGISTER,
    Operation.DEREGISTER,
    Operation.DEREGISTER_ALL,
    Operation.LEAVE,
    Operation.SCALE_DOWN,
    Operation.CRASH,
    Operation.LOSE,
    Operation.PRUNE,
    Operation.HEAL,
    *PAGING_OPERATIONS,
    *ROUTER_OPERATIONS,
)
"""What may happen to the hosts that are no bystanders."""
_BYSTANDER_OPERATIONS = (
    Operation.START,
    Operation.STOP,
    Operation.RESTART,
    Operation.REBOOT,
    Operation.SPLIT,
    Operation.PAUSE,
    Operation.RESUME,
    Operation.SNAPSHOT,
    Operation.BACKUP,
    Operation.RESTORE,
    Operation.CLOCK_AHEAD,
    Operation.CLOCK_BEHIND,
)
"""What may also happen to the bystanders."""


@dataclass(slots=True)
class Offer:
    """A time in which a running member has had a service."""

    member: Member
    service: Service
    began_at: float
    ended_at: float = inf
    has_died: bool = False
    """Whether it ended with the member's process, and not with a deregistration or a clean leave."""


class Outages:
    """Follows the truth. Call `advance` whenever that has changed.

    Attributes:
        is_orderly: Whether the history has been orderly so far. The other answers mean nothing once it is not.
    """

    def __init__(self, truth: Truth, expectations: Expectations) -> None:
        self.is_orderly = True
        self._truth = truth
        self._expectations = expectations
        self._offers: list[Offer] = []
        self._open: dict[tuple[Member, Service], Offer] = {}
        self._ended_at: dict[Member, float] = {}
        """When the process of each member ended."""
        self._removals: dict[Member, list[tuple[Member, float]]] = {}
        """Through which hosts an operator has removed each member, and when."""
        self._has_steps = False

    # --- inputs ---------------------------------------------------------------------------------

    def on_step(self, step: Step) -> None:
        """Record an operation that is about to be performed."""
        self._has_steps = True
        members = [member for name, member in self._truth.current.items() if name in step.names]
        hits_only_bystanders = len(members) == len(step.names) and all(one.is_bystander for one in members)
        if step.operation in _BYSTANDER_OPERATIONS:
            self.is_orderly &= hits_only_bystanders
        elif step.operation in (Operation.REGISTER, Operation.PRUNE):  # a bystander may be unable to spread these
            self.is_orderly &= not any(member.is_bystander for member in members)
        else:
            self.is_orderly &= step.operation in _ORDERLY_OPERATIONS

    def on_removal(self, issuer: Member, member: Member) -> None:
        """Record that an operator has pruned a member, or forced it to leave."""
        self._removals.setdefault(member, []).append((issuer, self._truth.now))

    def advance(self) -> None:
        """Begin and end the offers."""
        truth = self._truth
        present = [(one, Service(name, one.datacenter)) for one in truth.running for name in one.services]
        for member, service in present:
            if (member, service) not in self._open:
                self._open[member, service] = offer = Offer(member, service, truth.now)
                self._offers.append(offer)
        for key in self._open.keys() - present:
            offer = self._open.pop(key)
            offer.ended_at = truth.now
            offer.has_died = offer.member.state is not State.RUNNING and not offer.member.has_left
        for member in truth.members:
            if member.id and not member.has_process:
                self._ended_at.setdefault(member, truth.now)
        if self._has_steps:
            keepers = list(filter(self.is_settled, truth.members))
            # If only devices remain, they reach each other through a bystander, and its trouble becomes theirs.
            has_gateway = any(not keeper.is_device for keeper in keepers)
            self.is_orderly &= len(keepers) >= KEEPERS_MIN and has_gateway

    # --- members --------------------------------------------------------------------------------

    @property
    def _spread_s(self) -> float:
        return self._truth.seconds(bounds.SPREAD)

    def is_settled(self, member: Member) -> bool:
        """Return whether a member is no bystander, and has run for long enough to know what the others know."""
        has_joined = member.started_at + self._spread_s <= self._truth.now
        return member.state is State.RUNNING and not member.is_bystander and has_joined

    def gone_from(self, member: Member) -> float:
        """Return the time from which no host may list a member as live, or infinity if it runs."""
        ended_at = self._ended_at.get(member, inf)
        if self._has_left_for_certain(member):
            return ended_at + self._spread_s
        return ended_at + bounds.verdict_s(self._truth.timeouts)

    def forgotten_from(self, member: Member) -> float:
        """Return the time from which neither a member nor its services may be reported, or infinity if it runs."""
        if self._has_left_for_certain(member):
            return self.gone_from(member)
        reaped_at = self.gone_from(member) + self._truth.timeouts.reap_after_s
        # A removal may be lost with the host that was asked for it.
        removals = self._removals.get(member, ())
        removed_at = [at for issuer, at in removals if self._ended_at.get(issuer, inf) >= at + self._spread_s]
        return min([reaped_at, *removed_at]) + self._spread_s

    def _has_left_for_certain(self, member: Member) -> bool:
        """A member that leaves just after its start may not know every host that has heard of it."""
        return member.has_left and self._ended_at.get(member, -inf) >= member.started_at + self._spread_s

    # --- services -------------------------------------------------------------------------------

    @property
    def services(self) -> list[Service]:
        """Every service that has ever been offered."""
        return sorted({offer.service for offer in self._offers})

    def hosts_of(self, service: Service) -> list[Member]:
        """Return the running members that have a service."""
        return [member for member, offered in self._open if offered == service]

    def must_list(self, service: Service) -> list[Member]:
        """Return the members whose instances of a service every settled host has by now."""
        spread_at = self._truth.now - self._spread_s
        hosts = [one.member for one in self._open.values() if one.service == service and one.began_at <= spread_at]
        return [member for member in hosts if not member.may_seem_in_maintenance]

    def may_list(self, service: Service) -> list[Member]:
        """Return the members whose instances of a service a lookup may return."""
        now = self._truth.now
        return [offer.member for offer in self._offers_of(service) if now <= self._listed_until(offer)]

    def may_page(self, node: Member, service: Service, since: float) -> bool:
        """Return whether a node may have counted a service as down at any time from `since` until now."""
        if self._expectations.possible(node, service.name, since) == {NEVER}:
            return False
        offers = self._offers_of(service)
        steady = [offer for offer in offers if offer.began_at + self._spread_s <= since and offer.ended_at == inf]
        if any(not offer.member.may_seem_in_maintenance for offer in steady):
            return False
        if self._expectations.may_be_required(node, service.name, since):
            return True
        # An instance is critical for a moment after its registration, until its check has passed.
        is_starting = any(since < offer.began_at + self._spread_s for offer in offers)
        dead = [offer.member for offer in offers if self._may_have_died(offer)]
        return is_starting or any(since <= self.forgotten_from(member) for member in dead)

    def must_page(self, node: Member, service: Service, since: float) -> bool:
        """Return whether a node has had to count a service as down all the time from `since` until now."""
        timeouts = self._truth.timeouts
        offers = self._offers_of(service)
        if not offers:
            return False
        last = max(offers, key=lambda offer: (offer.ended_at, not offer.has_died))
        was_known = last.began_at + self._spread_s <= last.ended_at
        if not last.has_died or not was_known or last.member in self._removals:
            return False
        if self._may_be_silenced(node, last, since):
            return False
        # The outage may be attributed to any dead host that was still listed, and then ends when that one is reaped.
        deaths = [offer for offer in offers if self._may_have_died(offer)]
        first_at = min(one.ended_at for one in deaths if self.forgotten_from(one.member) > last.ended_at)
        is_due = since >= last.ended_at + bounds.page_s(timeouts)
        return is_due and self._truth.now < first_at + timeouts.reap_after_s

    def _may_be_silenced(self, node: Member, last: Offer, since: float) -> bool:
        """Return whether the operator may have asked for silence about the death of a service's last host."""
        name = last.service.name
        if last.member.may_seem_in_maintenance or NEVER in self._expectations.possible(node, name, since):
            return True
        # Only an ephemeral host leaves a loss, which can be retired. The instances of any other host stay listed.
        keepers = filter(self.is_settled, self._truth.members)
        return last.member.is_ephemeral and self._expectations.may_have_retired(keepers, name, last.ended_at)

    def _offers_of(self, service: Service) -> list[Offer]:
        return [offer for offer in self._offers if offer.service == service]

    def _may_have_died(self, offer: Offer) -> bool:
        """Return whether an offer's member has ended before the others can be sure to know that it was retired."""
        is_sudden = self._ended_at.get(offer.member, inf) < offer.ended_at + self._spread_s
        return is_sudden and not self._has_left_for_certain(offer.member)

    def _listed_until(self, offer: Offer) -> float:
        if self._may_have_died(offer):
            return self.gone_from(offer.member)
        return offer.ended_at + self._spread_s
