"""Decides whether the failure of an ephemeral member is a loss for the whole cluster.

An ephemeral member that fails with the last instance of a service has lost that service. But a node cannot tell a dead
peer from its own broken link. Suppose that the cable of host A is out, while B deregisters a job and is switched off.
A sees every peer fail, and still lists the job on B. If A published that as a loss, every host would page when the
cable is back, although the others saw the job end properly.

So each such loss begins as a *guess*. It counts on this node, and is stored, because this node may really be the only
survivor. It is not published, and it ends without a trace if the owner or another instance turns up. Once this node has
a peer and a view that it can trust, it settles the guess:

* If this node heard nobody at the time, and a peer that was running all along has a complete view, the guess is
  discarded. That peer has seen more, and has published whatever it found lost.
* Otherwise the guess is published. After an ordinary failure, that happens at once.

A published loss can still be wrong. `losses` ends it if any member knows better. An owner that is alive refutes it by
raising its incarnation, because the dismissal of the wrong loss would also match a later, true one.
"""

from collections.abc import Callable, Iterable, Mapping

from shoal.node.clock import unix_ms
from shoal.node.services.losses import Losses, loss_on
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.view.completeness import Completeness
from shoal.node.view.member_list import MemberList
from shoal.node.view.witnesses import Witnesses
from shoal.protocol.catalog.dns import AGENT_SERVICE
from shoal.protocol.catalog.loss import REMEMBERED, Loss, dismissal_key
from shoal.protocol.swim.effects import Change
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import ARRIVING, AWAITED, LIVE, PRESENT, SILENT
from shoal.protocol.swim.values.evidence import REMOVED_NOTE
from shoal.protocol.ulid import MemberId

Processes = Mapping[MemberId, int]
"""The start ID of each member's process."""


class LossGuesses:
    """Makes this node's guesses, and discards or publishes them."""

    def __init__(
        self,
        driver: Driver,
        losses: Losses,
        members: MemberList,
        sync: Completeness,
        witnesses: Witnesses,
        earlier_services: Callable[[str], Iterable[str]],
    ) -> None:
        """`earlier_services` returns the services that the journal has for a member's name."""
        self._driver = driver
        self._context = driver.engine.context
        self._membership = driver.engine.membership
        self._losses = losses
        self._records = losses.records
        self._members = members
        self._sync = sync
        self._witnesses = witnesses
        self._earlier_services = earlier_services
        self._better_placed: dict[MemberId, Processes] = {}
        """For the owner of a guess, the processes that have seen more of it than this node, if they kept running."""

    # --- guessing -------------------------------------------------------------------------------

    def handle_failed(self, change: Change) -> None:
        """Guess the services that an ephemeral member takes with it.

        That is decided once, at the verdict. If other instances remain, the service may still be retired later.
        """
        member = self._membership.get(change.id)
        if member is None or not member.record.is_ephemeral:
            return
        self._losses.record_last_state(member)
        if not self._was_judged_by_others(member):
            fact_version = max(REMEMBERED + 1, self._membership.facts.digest(member.id).verified_version)
            self._guess(member, self._losses.abandoned_by(member), fact_version)

    def _was_judged_by_others(self, member: Member) -> bool:
        """Return whether peers have told this node of a failure from before its start, or from its suspension."""
        unheard = self._context.unheard
        has_failed_meanwhile = member.gone_at < unheard.resumed_at and member.id not in unheard
        return has_failed_meanwhile or member.listed_accused_incarnation == member.incarnation

    def handle_members_changed(self, effect: MembersChanged) -> None:
        """Guess the same for the ephemeral members that have not returned since the start. They raise no event."""
        for id in filter(self._members.is_remembered, effect.ids or ()):
            entry = self._members.get(id)
            if entry is not None and entry.member.record.is_ephemeral and not entry.has_verdict:
                self._guess(entry.member, self._remembered_losses(entry.member), REMEMBERED)
        self.handle_view_changed()

    def _remembered_losses(self, member: Member) -> list[Loss]:
        names = (service.lower() for service in self._earlier_services(member.name) if service != AGENT_SERVICE)
        return [loss_on(member, name, name, unix_ms(), frozenset(), is_reaped=False) for name in names]

    def _guess(self, owner: Member, losses: Iterable[Loss], fact_version: int) -> None:
        is_new = False
        for loss in losses:
            if not self._has_stand_in(loss):
                guess = loss._replace(has_failed=True, fact_version=fact_version, is_guess=True)
                is_new |= self._records.merge(guess.key, guess)
        hears_nobody = self._context.answered_at < owner.gone_at
        if is_new and hears_nobody:
            self._better_placed[owner.id] = self._silent_processes()

    def _silent_processes(self) -> Processes:
        """Return the peers that went silent when this node stopped hearing anyone.

        One that had failed before may have been cut off from the owner too, and may have missed its last changes.
        """
        peers = filter(None, map(self._members.known, self._context.peers.ids(*PRESENT, SILENT)))
        answered_at = self._context.answered_at
        return {peer.id: peer.record.start for peer in peers if peer.is_live or peer.gone_at > answered_at}

    def _has_stand_in(self, loss: Loss) -> bool:
        return next(self._losses.stand_ins(loss), None) is not None

    # --- settling -------------------------------------------------------------------------------

    @property
    def may_settle(self) -> bool:
        """Whether a guess is waiting for a peer's facts or syncs, whose arrival calls nothing here."""
        return bool(self._records.guesses) and self._membership.live_count > 1

    def handle_view_changed(self) -> None:
        """Settle what can be settled before anyone reads the new view, and have `LossMarks.run` follow the rest."""
        if self._records.guesses:
            self.settle()
            self._losses.changed.set()

    def handle_reaped(self, change: Change) -> None:
        """Discard the guesses about a member that the cluster removed while this node was away."""
        if change.evidence is not None and change.evidence.note == REMOVED_NOTE:
            for guess in [one for one in self._records.guesses.values() if one.owner == change.id]:
                self._records.discard(guess.key)

    def settle(self) -> None:
        """Discard the guesses that have proved wrong, and publish those that nobody can know better."""
        guesses = self._records.guesses
        for key, guess in list(guesses.items()):
            if self._is_wrong(guess):
                self._records.discard(key)
            elif not self._can_decide(guess):
                continue
            elif self._has_better_judge(guess.owner):
                self._records.discard(key)
            else:
                self._records.merge(key, guess._replace(is_guess=False))
        for owner in self._better_placed.keys() - {guess.owner for guess in guesses.values()}:
            del self._better_placed[owner]

    def _is_wrong(self, guess: Loss) -> bool:
        # A peer that lists a remembered member either reaches it, or has judged its failure from its facts.
        is_listed_again = guess.fact_version == REMEMBERED and self._membership.get(guess.owner) is not None
        return is_listed_again or self._losses.is_over(guess) or self._has_stand_in(guess)

    def _can_decide(self, guess: Loss) -> bool:
        """Return whether this node has heard all that its peers can tell it about a guess."""
        peers = self._context.peers
        if not peers.count(LIVE) or self._sync.is_partial_in(guess.datacenter):
            return False
        is_returning = any(peers.state(id) in (ARRIVING, AWAITED) for id in self._better_placed.get(guess.owner, ()))
        may_have_been_removed = guess.owner in self._context.unheard or self._witnesses.may_drop(guess.owner)
        return not (is_returning or may_have_been_removed)

    def _has_better_judge(self, owner: MemberId) -> bool:
        """Return whether a peer that stayed in touch with a member is back, and has settled its own guesses."""
        for id, start in self._better_placed.get(owner, {}).items():
            peer = self._membership.get(id)
            if peer is not None and peer.record.start == start and self._witnesses.can_judge(peer, owner):
                return True
        return False

    # --- the guesses of others ------------------------------------------------------------------

    def refute(self, own_services: Iterable[str]) -> None:
        """Raise this node's incarnation if the cluster has recorded a loss for the present one, or its dismissal."""
        own = self._driver.engine.own_member
        if not own.record.is_ephemeral or own.record.has_left:
            return
        losses = self._records.of_owner(own.id)
        is_lost = any(loss.has_failed and loss.incarnation == own.incarnation for loss in losses)
        keys = (dismissal_key(own.id, service.lower(), own.incarnation) for service in own_services)
        if is_lost or any(map(self._losses.is_dismissed, keys)):
            self._driver.perform(self._driver.engine.refute_failure(self._driver.now))
