"""The losses that all members have published (`protocol.catalog.loss`). Lookups never see them."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import NamedTuple

import trio

from shoal.node.services.listings import Listings, NodeFacts
from shoal.node.services.topic_index import SERVICES
from shoal.node.transport.driver import MembersChanged
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.bounded import discard_from
from shoal.protocol.catalog.check import maintenance_id
from shoal.protocol.catalog.dns import METRICS_ID
from shoal.protocol.catalog.loss import Reaping, dismissal_key, reaping_key, required_tags_of
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.values.evidence import LEFT_ON_ERROR_NOTE
from shoal.protocol.ulid import MemberId


class Loss(NamedTuple):
    """An instance that went away although nobody deregistered it. Its service and datacenter are in lowercase."""

    service: str
    datacenter: str
    instance_id: str
    owner: MemberId
    node: str
    """The owner's name."""
    at: float
    """The Unix time."""
    is_reaped: bool
    """Otherwise its owner left on an error."""
    dismissal_key: bytes
    required_tags: frozenset[str]


class Losses:
    """Indexes the reapings, the dismissals and the members that left on an error. The fact store bounds its size."""

    def __init__(self, membership: Membership, listings: Listings) -> None:
        self.changed = trio.Event()
        """Set by each change. Its only waiter replaces it."""
        self._membership = membership
        self._listings = listings
        self._reapings: dict[MemberId, dict[bytes, Reaping]] = {}
        self._dismissals: dict[MemberId, dict[bytes, None]] = {}
        self._dismissers: dict[bytes, dict[MemberId, None]] = {}
        """The inverse of `_dismissals`."""
        self._left_on_error: dict[MemberId, None] = {}

    def __bool__(self) -> bool:
        """Return whether any member has a loss or a dismissal."""
        return bool(self._reapings or self._dismissals or self._left_on_error)

    # --- inputs ---------------------------------------------------------------------------------

    def put_reaping(self, owner: MemberId, key: bytes, reaping: Reaping) -> None:
        """Add or replace a reaping."""
        self._reapings.setdefault(owner, {})[key] = reaping
        self._report_change()

    def put_dismissal(self, owner: MemberId, key: bytes) -> None:
        """Add a dismissal."""
        self._dismissals.setdefault(owner, {})[key] = None
        self._dismissers.setdefault(key, {})[owner] = None
        self._report_change()

    def remove(self, owner: MemberId, key: bytes) -> None:
        """Remove a reaping or a dismissal."""
        if key in self._dismissals.get(owner, ()):
            discard_from(self._dismissals, owner, key)
            discard_from(self._dismissers, key, owner)
        elif self._reapings.get(owner, {}).pop(key, None) and not self._reapings[owner]:
            del self._reapings[owner]
        self._report_change()

    def handle_members_changed(self, effect: MembersChanged) -> None:
        """Follow the members that have left on an error."""
        ids = effect.ids if effect.ids is not None else (*self._left_on_error, *(one.id for one in self._membership))
        for id in ids:
            member = self._membership.get(id)
            if member is not None and member.record.left_on_error:
                self._left_on_error[id] = None
                self._report_change()
            elif id in self._left_on_error:
                del self._left_on_error[id]
                self._report_change()

    def _report_change(self) -> None:
        self._listings.topics.touch((SERVICES,))
        self.changed.set()

    # --- queries --------------------------------------------------------------------------------

    def owners(self) -> list[MemberId]:
        """Return the members that have a reaping or a dismissal."""
        return [*self._reapings, *self._dismissals]

    def keys_of(self, owner: MemberId) -> tuple[bytes, ...]:
        """Return the keys of a member's reapings and dismissals."""
        return (*self._reapings.get(owner, ()), *self._dismissals.get(owner, ()))

    def is_dismissed(self, key: bytes) -> bool:
        """Return whether any member has published a dismissal."""
        return key in self._dismissers

    def stands_in(self, node: MemberId, service: str, required_tags: frozenset[str], *, without: str = "") -> bool:
        """Return whether a node's instances would show an outage, as a loss with these required tags does.

        Instances in maintenance show none. `without` is the ID of one to leave out.
        """
        ids = self._listings.by_name.get(service, {}).get(node, ())
        facts = self._listings.nodes[node] if ids else NodeFacts()
        active = [facts.services[id].value for id in ids if id != without and not _is_in_maintenance(facts, id)]
        return bool(active) and required_tags <= required_tags_of(*active)

    def reason_for_removal(self, owner: MemberId, service: Service) -> str:
        """Return why an instance that has just left the catalog is a loss, or an empty string if it was retired."""
        reaping = self._reapings.get(owner, {}).get(reaping_key(service.name.lower()))
        if reaping is not None and reaping.instance_id == service.id:
            return "its check stayed critical"
        member = self._membership.get(owner)
        is_abandoned = member is not None and member.record.left_on_error and service.id != METRICS_ID
        return LEFT_ON_ERROR_NOTE if is_abandoned else ""

    def pending(
        self, reaped_since: float, unix_time: Callable[[float], float], service: str | None = None
    ) -> Iterator[list[Loss]]:
        """Yield each member's losses that nobody has dismissed, whether or not their services have other instances.

        The catalog may change between two members.

        Args:
            reaped_since: Reapings before this Unix time are left out.
            unix_time: Converts a time on the engine's clock.
            service: Only the losses of this service, in lowercase. A crash loop can leave thousands of others.
        """
        owners = self._left_on_error if service is None else self._listings.by_name.get(service, {})
        for id in dict.fromkeys((*self._reapings, *filter(self._left_on_error.__contains__, owners))):
            member = self._membership.get(id)
            if member is None or (member.serf_status is Status.LEFT and not member.record.left_on_error):
                continue  # it was retired, with all that it ran
            losses = list(self._reaped_on(member, reaped_since, service))
            if member.record.left_on_error:
                losses += self._abandoned_by(member, unix_time(member.gone_at), service)
            yield [loss for loss in losses if not self.is_dismissed(loss.dismissal_key)]

    def _reaped_on(self, member: Member, since: float, service: str | None) -> Iterator[Loss]:
        datacenter = datacenter_of(member).lower()
        for reaping in self._reapings.get(member.id, {}).values():
            at = reaping.at_ms / 1_000
            if at >= since and service in (None, reaping.service):
                key = dismissal_key(member.id, reaping.service, reaping.at_ms)
                name, id, tags = reaping.service, reaping.instance_id, reaping.required_tags
                yield Loss(name, datacenter, id, member.id, member.name, at, True, key, tags)

    def _abandoned_by(self, member: Member, at: float, service: str | None) -> Iterator[Loss]:
        facts = self._listings.nodes.get(member.id)
        if facts is None:
            return
        datacenter = datacenter_of(member).lower()
        ids = facts.services if service is None else self._listings.by_name.get(service, {}).get(member.id, {})
        by_name: defaultdict[str, list[Service]] = defaultdict(list)
        for id in ids:
            if id != METRICS_ID and not _is_in_maintenance(facts, id):
                instance = facts.services[id].value
                by_name[instance.name.lower()].append(instance)
        for name, instances in by_name.items():
            key = dismissal_key(member.id, name, member.incarnation)
            tags = required_tags_of(*instances)  # one key dismisses them all
            for instance in instances:
                yield Loss(name, datacenter, instance.id, member.id, member.name, at, False, key, tags)


def _is_in_maintenance(facts: NodeFacts, service_id: str) -> bool:
    return maintenance_id(service_id) in facts.checks or maintenance_id(None) in facts.checks
