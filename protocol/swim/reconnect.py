"""Reconnection: failed and reaped members are retried indefinitely, so a partition of any length can heal.

The address book decides whose turn it is. The time at which a contact went missing is stored, so that a restart does
not renew the retries of hosts that died long ago.

Retries pause while a live member has the address, as when a new pod gets that of a dead one. It could not decrypt them,
and would count them as dropped datagrams.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from shoal.protocol.address import Address
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.effects import Contact, ForgetContact, PersistContact, Send
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.peer_table import AWAITED
from shoal.protocol.swim.sync.reasons import SyncReason
from shoal.protocol.swim.sync.scheduler import SyncScheduler
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Packet, Ping, RecordReq
from shoal.protocol.wire.statement import Record

ALONE_PACE = 0.1
"""Probe intervals between attempts while this node knows no other live member. Otherwise it is one."""
STREAM_EACH = 4
"""Every fourth attempt also opens a stream, in case UDP is blocked."""


class Reconnector:
    """Maintains the address book, and pings its non-live contacts one at a time. A missed ack is not evidence."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, syncs: SyncScheduler) -> None:
        self._context = context
        self._book = context.book
        self._gossip = gossip
        self._pinger = pinger
        self._syncs = syncs
        self._last_at = float("-inf")
        self._started_at = 0.0
        """The time to which the `missing_s` of the loaded contacts refers."""

    def restore(self, now: float, contacts: Sequence[Contact]) -> None:
        """Load the stored address book, least recently seen first, skipping members that are already live."""
        self._started_at = now
        membership = self._context.membership
        for contact in contacts:
            if contact.id == self._context.own_id or membership.revocations.is_revoked(contact.id):
                continue
            if membership.is_live(contact.id):
                continue
            is_kept = self._book.put(contact) != contact.id
            if is_kept and contact.missing_s is not None:
                self._book.mark_missing(contact.id, now - contact.missing_s)

    def seek(self, now: float) -> None:
        """Retry every contact that is not live, however old, and the first one immediately."""
        for id in self._book.ids():
            if not self._context.membership.is_live(id):
                self._book.try_from(id, now)
        self.arm(now)

    def handle_alive(self, now: float, id: MemberId) -> None:
        """Store a live member's address and stop retrying it. Sync with it if its facts are awaited."""
        member = self._context.membership.get(id)
        if member is not None and self._stored_absence(member.record) is None:
            self._store(Contact.of(member.record))
        self._book.stop_retrying(id)
        if self._context.peers.is_doubted(id):
            self._syncs.request(now, id, SyncReason.RECONNECTED)
        self.arm(now)

    def _stored_absence(self, record: Record) -> float | None:
        """Return when an earlier run lost a member, unless the member has signed a newer record.

        A sync lists a failed member as live until this node has checked it, so such a record is no sign of life.
        """
        held = self._book.get(record.id)
        if held is None or not held.missing_s or held.incarnation != record.incarnation:
            return None
        return self._started_at - held.missing_s

    def _store(self, contact: Contact) -> None:
        held = self._book.get(contact.id)
        if held is not None and held.member_s > contact.member_s:
            contact = replace(contact, member_s=held.member_s)
        dropped = self._book.put(contact)
        if dropped is not None:
            self._context.emit(ForgetContact(dropped))
        if dropped != contact.id and (held is None or _content(held) != _content(contact)):
            self._context.emit(PersistContact(contact))

    def handle_long_lived(self, now: float, id: MemberId) -> None:
        """Store how long a long-lived peer has been known, each time that duration doubles."""
        member = self._context.membership.get(id)
        if member is None or not member.is_live or member.listed_accused:  # a write would reset the time of its loss
            return
        held = self._book.get(id)
        known_s = self._context.member_s(now, id) or 0.0
        if held is None or _doublings(held.member_s) < _doublings(known_s):
            self._store(Contact.of(member.record, known_s))

    def forget(self, now: float, id: MemberId) -> None:
        """Remove a departed, pruned or revoked member from the address book."""
        del now
        if self._book.remove(id):
            self._context.emit(ForgetContact(id))

    def handle_failed(self, now: float, id: MemberId) -> None:
        """Start retrying a failed member, even if it had been evicted from the address book."""
        member = self._context.membership.get(id)
        missing_since = None
        if member is not None:
            if member.was_listed_accused(member.incarnation):
                missing_since = self._stored_absence(member.record)
            if missing_since is None:
                contact = Contact.of(member.record, now - member.first_seen)
                self._store(replace(contact, missing_s=0.0))
        self._book.mark_failed(id, now, now if missing_since is None else missing_since)
        self.arm(now)

    def arm(self, now: float) -> None:
        """Schedule the next attempt, at most one per probe interval."""
        context = self._context
        due = self._book.next_due_at()
        if due is None or not self._is_seeking:
            context.timers.disarm(Timer.RETRY)
            return
        pace = context.settings.probe_interval_s * (ALONE_PACE if context.membership.live_count <= 1 else 1.0)
        context.timers.arm(max(due, self._last_at + pace, now), Timer.RETRY)

    def handle_timer(self, now: float) -> None:
        """Retry the next contact that is due."""
        due = self._book.pop_due(now)
        if due is not None:
            contact, attempts = due
            self._last_at = now
            self._try(now, contact, attempts)
        self.arm(now)

    def _try(self, now: float, contact: Contact, attempts: int) -> None:
        context = self._context
        if context.membership.is_live(contact.id):
            self._book.stop_retrying(contact.id)
            return
        on_list = context.membership.get(contact.id) is not None or context.peers.is_doubted(contact.id)
        self._book.try_again(contact.id, now, on_list=on_list)
        if self.is_reused(contact.address):
            self._store_as_missing(contact.id)
            return
        context.counters.retries += 1
        context.trace("reconnect", contact.id, address=contact.address, attempt=attempts + 1)
        accusations_against = self._gossip.accusations_against(now, contact.id)
        wait_s = context.settings.probe_interval_s
        self._pinger.ask(
            now,
            contact.id,
            wait_s,
            partial(self._handle_answer, contact.id),
            claims=accusations_against,
            introduce=True,
        )
        by_stream = attempts % STREAM_EACH == STREAM_EACH - 1
        if attempts and context.membership.live_count <= 1:  # a handshake can reveal why datagrams go unanswered
            by_stream = True
        if by_stream and context.settings.stream_fallback:
            self._syncs.request(now, contact.id, SyncReason.UNREACHABLE)

    def _store_as_missing(self, id: MemberId) -> None:
        """Start the age of a contact that was live in an earlier run. It is not listed, so it never fails."""
        held = self._book.get(id)
        if held is not None and held.missing_s is None and not self._context.membership.is_live(id):
            self._store(replace(held, missing_s=0.0))

    def handle_stray_hello(self, id: MemberId, address: Address) -> None:
        """Introduce this node to a missing contact that dialed it from a new address, but expected another member.

        The hello is unproven, so nothing is stored. Only that contact can decrypt the ping, and its response is handled
        like any other datagram.
        """
        context = self._context
        is_missing = self._book.get(id) is not None and not context.membership.is_live(id)
        if is_missing and self._is_seeking and address != context.address(id):
            context.emit(Send(id, address, Packet((Ping(context.number()),)), introduce=True))

    def is_worth_dialing(self, address: Address) -> bool:
        """Return whether a missing contact could be at an address."""
        is_any_missing = self._book.next_due_at() is not None
        return is_any_missing and self._is_seeking and not self.is_reused(address)

    @property
    def _is_seeking(self) -> bool:
        return not (self._context.standing.has_left or self._context.standing.is_waiting)

    def is_reused(self, address: Address) -> bool:
        """Return whether an address belongs to this node, or to a live member that has responded there."""
        context = self._context
        ids = filter(None, (context.own_id, self._gossip.proofs.occupant(address)))
        return any(context.membership.is_live(id) and context.address(id) == address for id in ids)

    def _handle_answer(self, id: MemberId, now: float, answered: bool) -> None:
        if answered:
            self._gossip.request_refutation(now, id)
            self._syncs.request(now, id, SyncReason.RECONNECTED)
            return
        self._store_as_missing(id)
        if self._context.peers.is_doubted(id) and self._context.membership.live_count > 1:
            self._syncs.request(now, id, SyncReason.IN_DOUBT)  # in case UDP is blocked
            self._ask_relays(now, id)
        elif self._context.peers.state(id) is AWAITED:
            # A rejection must be known before the restarted node turns ready.
            self._syncs.request(now, id, SyncReason.UNREACHABLE)

    def _ask_relays(self, now: float, id: MemberId) -> None:
        """Ask for the record of a remembered member. Without TCP, no sync shows that others can still reach it."""
        context = self._context
        if context.membership.get(id) is None and context.peers.state(id) is AWAITED:
            without = frozenset((context.own_id,))
            for relay in context.membership.sample_live(context.rng, context.settings.indirect_probes, without):
                self._gossip.send(now, relay, (RecordReq(id, 0),))


def _content(contact: Contact) -> tuple[object, ...]:
    """Return the fields whose change justifies a disk write. The membership duration counts when it doubles."""
    return contact.address, contact.name, _doublings(contact.member_s), contact.missing_s


def _doublings(seconds: float) -> int:
    return int(seconds).bit_length()
