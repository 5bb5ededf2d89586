"""Decides whether the failure of an ephemeral member is a loss for the whole cluster.

An *ephemeral* member is one whose failure is routine, such as an autoscaled host. It raises no alert, and is removed
from the list within minutes. If it fails with the last instance of a service, that service is recorded as *lost*, so
that the outage is still reported afterward.

But a node cannot tell a dead peer from its own broken link. Suppose that the cable of host A is out, while B
deregisters a job and is switched off. A sees every peer fail, and still lists the job on B. If A published that as a
loss, every host would page when the cable is back, although the others saw the job end properly.

So each such loss begins as a *guess*. It counts on this node, and is stored, because this node may really be the only
survivor. It is published only once this node has a peer, and a view that it can trust. After an ordinary failure, that
is at once. Until then, the guess ends without a trace if the owner or another instance turns up, or if the cluster has
already dealt with the owner's end.

A node that sees an ephemeral member fail, or leave while another member is away, therefore records an *ending*
(`protocol.catalog.ending`). It *settles* the ending a little later, when it has no guess left, and only then publishes
it. A settled ending says that whatever was lost with that member has been published. Two nodes can never each leave
that to the other, because the first to settle has published its guesses.

A published loss can still be wrong. If any member knows better, `losses` ends it with a record called a *dismissal*. A
dismissal names the owner's incarnation, so it would also match a later, true loss. An owner that is alive therefore
refutes the wrong loss by raising its incarnation.
"""

from collections.abc import Callable, Iterable
from typing import Final

from shoal.node.clock import unix_ms
from shoal.node.services.losses import ServiceLosses, loss_on
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.view.completeness import Completeness
from shoal.node.view.member_list import MemberList
from shoal.node.view.witnesses import Witnesses
from shoal.protocol.catalog.dns import AGENT_SERVICE
from shoal.protocol.catalog.ending import ENDING_PREFIX, Ending, digest_names, ending_key
from shoal.protocol.catalog.loss import REMEMBERED, Loss, dismissal_key
from shoal.protocol.swim.effects import Change
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import LIVE
from shoal.protocol.swim.values.evidence import Cause
from shoal.protocol.ulid import MemberId

SETTLE_INTERVALS: Final = 30
"""Probe intervals before an ending is settled. Hosts that die together fail one by one, and only the last of them
leaves a loss. This is shorter than the time for which a node doubts the failure of most of its peers, so that a host
that was cut off has the ending before it must decide."""


class LossGuesses:
    """Makes this node's guesses and endings, and decides when to publish them."""

    def __init__(
        self,
        driver: Driver,
        losses: ServiceLosses,
        members: MemberList,
        completeness: Completeness,
        witnesses: Witnesses,
        earlier_services: Callable[[str], Iterable[str]],
    ) -> None:
        """`earlier_services` returns the services that the journal has for a member's name."""
        self._driver = driver
        self._context = driver.engine.context
        self._membership = driver.engine.membership
        self._losses = losses
        self._records = losses.records
        self._endings = losses.endings
        self._members = members
        self._completeness = completeness
        self._witnesses = witnesses
        self._earlier_services = earlier_services

    # --- members that end -----------------------------------------------------------------------

    def handle_failed(self, change: Change) -> None:
        """Guess the services that an ephemeral member takes with it.

        That is decided once, at the verdict. If other instances remain, the service may still be retired later.
        """
        member = self._membership.get(change.id)
        if member is None or not member.record.is_ephemeral:
            return
        # If the member had already failed when this node learned of it, the nodes that saw it fail have decided.
        if member.was_listed_accused(change.incarnation):
            return
        # The guess names the version of the facts that it is based on, so that a node with later facts can disprove it.
        # The version `REMEMBERED` is reserved for guesses that are based only on the journal.
        digest = self._membership.facts.digest(member.id)
        known_version = min(digest.changed_version, digest.verified_version)
        self._guess(self._losses.abandoned_by(member), max(known_version, REMEMBERED + 1))
        if (ending := self._losses.read_ending(member)) is not None:
            self._endings.merge(ending_key(member.id), ending)

    def handle_left(self, change: Change) -> None:
        """Record the clean leave of an ephemeral member, if any other member is away and will miss it."""
        member = self._membership.get(change.id)
        if member is None or member.id == self._context.own_id or not member.record.is_ephemeral:
            return
        has_left_cleanly = member.record.has_left and not member.record.left_on_error
        # The address book schedules reconnection attempts only for the peers that this node has lost contact with.
        is_anyone_away = self._context.book.next_due_at() is not None
        if has_left_cleanly and is_anyone_away:
            self._endings.merge(ending_key(member.id), Ending(member.incarnation, 0, digest_names(()), unix_ms()))

    def handle_members_changed(self, effect: MembersChanged) -> None:
        """Guess the losses of the ephemeral members that have not returned since the start. They raise no event."""
        for id in filter(self._members.is_remembered, effect.ids or ()):
            entry = self._members.get(id)
            if entry is not None and entry.member.record.is_ephemeral and not entry.has_verdict:
                self._guess(self._remembered_losses(entry.member), REMEMBERED)
        self.handle_view_changed()

    def _remembered_losses(self, member: Member) -> list[Loss]:
        if member.record.is_in_maintenance:
            return []
        names = (service.lower() for service in self._earlier_services(member.name) if service != AGENT_SERVICE)
        return [loss_on(member, name, name, unix_ms(), frozenset(), is_reaped=False) for name in names]

    def _guess(self, losses: Iterable[Loss], fact_version: int) -> None:
        for loss in losses:
            if not self._has_stand_in(loss):
                guess = loss._replace(has_failed=True, fact_version=fact_version, is_guess=True)
                self._records.merge(guess.key, guess)

    def _has_stand_in(self, loss: Loss) -> bool:
        return next(self._losses.stand_ins(loss), None) is not None

    # --- deciding -------------------------------------------------------------------------------

    @property
    def needs_polling(self) -> bool:
        """Whether `decide` should be called regularly, because it waits for time to pass, or for syncs with a peer."""
        return bool(self._records.guesses or self._endings.unsettled) and self._membership.live_count > 1

    def handle_view_changed(self) -> None:
        """Discard the obsolete guesses before anyone reads the new view, and have `LossMarks.run` decide the rest.

        Nothing is published here. The engine merges all facts of a message before it reports the first, so the view can
        be complete while the ending or the instance that disproves a guess has not reached the catalog yet.
        """
        if self._records.guesses:
            self._discard_obsolete()
            self._losses.changed.set()

    def handle_reaped(self, change: Change) -> None:
        """Discard the guesses about a member that the cluster removed while this node was away."""
        if change.cause is Cause.REMOVED:
            for guess in [one for one in self._records.guesses.values() if one.owner == change.id]:
                self._records.discard(guess.key)

    def decide(self) -> None:
        """Discard or publish the guesses, and then settle the endings."""
        self._discard_obsolete()
        self._publish_guesses()
        self._settle_endings()

    def _discard_obsolete(self) -> None:
        for key, guess in list(self._records.guesses.items()):
            if self._is_obsolete(guess):
                self._records.discard(key)

    def _publish_guesses(self) -> None:
        for key, guess in list(self._records.guesses.items()):
            if self._has_heard_peers(guess.datacenter) and not self._witnesses.may_drop(guess.owner):
                self._records.merge(key, guess._replace(is_guess=False))

    def _is_obsolete(self, guess: Loss) -> bool:
        """Return whether a guess has proved wrong, or a node that knew as much has dealt with its owner."""
        ending = self._endings.get(ending_key(guess.owner))
        if ending is not None and ending.is_settled and ending.covers(guess):
            return True
        # A peer that lists a remembered member either reaches it, or has judged its failure from its facts.
        is_listed_again = guess.fact_version == REMEMBERED and self._membership.get(guess.owner) is not None
        return is_listed_again or self._losses.is_over(guess) or self._has_stand_in(guess)

    def _has_heard_peers(self, datacenter: str) -> bool:
        """Return whether this node has heard all that its peers can tell it about a datacenter."""
        # After a suspension, verdicts come late. The peers may not have settled those members' endings yet.
        is_catching_up = self._context.unheard.is_recent(self._driver.now)
        has_peer = bool(self._context.peers.count(LIVE))
        return has_peer and not is_catching_up and not self._completeness.is_partial_in(datacenter)

    def _settle_endings(self) -> None:
        is_in_touch = self._context.peers.count(LIVE) and not self._completeness.is_partial
        due_ms = unix_ms() - SETTLE_INTERVALS * self._context.settings.probe_interval_s * 1_000
        for key, ending in list(self._endings.unsettled.items()):
            member = self._membership.get(MemberId(key.removeprefix(ENDING_PREFIX)))
            if member is not None and member.incarnation > ending.incarnation:  # it has returned
                self._endings.discard(key)
            elif is_in_touch and not self._records.guesses and ending.at_ms <= due_ms:
                self._endings.merge(key, ending._replace(is_settled=True))

    # --- the guesses of others ------------------------------------------------------------------

    def refute(self, own_services: Iterable[str]) -> None:
        """Raise this node's incarnation if the cluster has recorded a loss for the present one, or its dismissal."""
        own = self._driver.engine.own_member
        if not own.record.is_ephemeral or own.record.has_left:
            return
        losses = self._records.of_owner(own.id)
        is_lost = any(loss.has_failed and loss.incarnation == own.incarnation for loss in losses)
        keys = (dismissal_key(own.id, service.lower(), own.incarnation) for service in own_services)
        is_dismissed = bool(self._losses.dismissals) and any(map(self._losses.is_dismissed, keys))
        if is_lost or is_dismissed:
            self._driver.perform(self._driver.engine.refute_failure(self._driver.now))
