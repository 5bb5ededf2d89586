"""Who is sent the cluster's keys, and when.

The statement that adds a key carries the key, so it is not gossiped. The node that adds one sends it to each live
member until that has shown it (`send_to`); members that were away get it in a sync, behind the revocations of that
sync. Any member repairs what these two miss (`key_repair`).

The key of a rotation goes only to those who were members before it began, and not to an id that came since. The node
that rotates knows when that was. The others receive it later, and count only those that they had known for SETTLED_S by
then: a revoked member can have made itself another identity in between. A node that was cut off meanwhile counts those
whom it knew before that. One that starts again goes by those who may still come with the key before.

For the same reason a change counts only if its issuer is a member that was not revoked, and known for as long. A node
that has just started knows nobody for so long: it goes by the members that it knew in its former life, as issuer or as
sender, and a new one by anybody. The issuer may have left since: then the member that sends its change answers for it.
Nobody signs another's change again, so a key that an insider planted never passes for an honest member's.
"""

from collections import deque
from collections.abc import Sequence
from functools import reduce
from heapq import nsmallest
from itertools import islice
from math import inf
from operator import or_

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import ChangeKind, Contact
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import SHUT_OUT_MAX, KeyChange, KeyStep
from shoal.protocol.wire.message import Claim, KeyringOffer, KeysShown, ShowKeys
from shoal.protocol.wire.statement import Revocation
from shoal.protocol.wire.sync import KEY_CHANGES_MAX

SETTLED_S = 60.0
"""Seconds that a member must have been listed before this node learnt of a rotation, to be sent its key by this node.
The rotation is known to all within seconds, in a cluster of any size."""
CLOSED_S = 30.0
"""Newcomers wait so long at most while a key is rotated: with the old key they would be cut off at its end."""
CLOSED_EVERY_S = 300.0
"""And not again before this time: an insider that began ever new rotations would else keep newcomers out."""
CUT_MARGIN_S = 10.0
"""Before others were suspected, for somebody to count as known before a cut: its first seconds are not noticed."""
ADMITTED_MAX = 16_384
"""Members that may have a key, or still come with a retired one: as many as one node is sized for."""
ANSWER_LONGEST_S = 5.0
"""After a member was asked which keys it holds; what it shows later, or unasked, is ignored."""
RECENT_REVOCATIONS = 4
"""Sent with a key; they fit one datagram with it."""


def _first_seen(member: Member) -> float:
    return member.first_seen


def _was_lost(now: float, member: Member) -> bool:
    """Return whether a member is not live, or came back within the last minute."""
    if member.status is Status.LEFT or now - member.first_seen < SETTLED_S:
        return False
    return not member.is_live or now - member.since < SETTLED_S


def _lost_at(now: float, member: Member) -> float:
    """Return when a member was suspected first, since it last lived for a minute."""
    lost_at, later = member.since, now
    for one in reversed(tuple(member.evidence)):
        if one.status is Status.ALIVE and later - one.at >= SETTLED_S:
            break
        if one.event == ChangeKind.SUSPECT.value:
            lost_at = one.at
        later = one.at
    return lost_at


class KeySharing:
    """Owned by one Engine; the keys themselves are the shell's (`protocol.swim.keys.keyring`)."""

    def __init__(self, context: Context, gossip: Gossiper) -> None:
        self._context = context
        self._gossip = gossip
        self._operator: MemberId | None = None
        self._changes: tuple[KeyChange, ...] = ()
        self.key_ids: tuple[bytes, ...] = ()
        """Ids of the keys that this node holds, the one in use first."""
        self.digest = bytes(16)
        """What a sync compares: equal where the same keys are held and in use."""
        self.newest_key_id = b""
        """The held key that was added last. Every datagram names it."""
        self.changed_at = -inf
        """When the held keys or the key in use last changed; never, if not since the start."""
        self.may_differ = False
        """True once this node's keys have changed or a member has been checked. Until then, repair is idle."""
        self._members: dict[bytes, frozenset[MemberId]] = {}
        """Who may have the key of a rotation, by its id."""
        self._kept: dict[bytes, tuple[MemberId, float]] = {}
        """Who added a key of a rotation that was not put in use yet, and until when nobody else may retire it."""
        self._came_at: dict[bytes, float] = {}
        """When the key of a rotation came; long ago, if it was on the disk."""
        self._earlier: frozenset[bytes] = frozenset()
        """Ids of the keys that a rotation under way is going to end."""
        self._before: tuple[float, frozenset[MemberId]] = (-inf, frozenset())
        """Who was known before, as worked out last, and when that was."""
        self._shown: dict[MemberId, tuple[bytes, ...]] = {}
        """Ids of the keys that members hold, the one in use first."""
        self._asked: dict[MemberId, float] = {}
        """When members were asked for them last."""
        self._began_at: float | None = None
        """Members that came later get no key of the rotation that runs here."""
        self._revoking: tuple[float, float] = (-inf, -inf)
        """When the latest revocations that were made here began and ended."""
        self._revoked: dict[MemberId, None] = {}
        """Their subjects."""
        self._just_revoked: set[MemberId] = set()
        """Whose keys this node may still hold: they are dropped as soon as this input was handled."""
        self._closed_until = self._opens_at = -inf
        self._met_before: frozenset[MemberId] = frozenset()
        self._recent: deque[Revocation] = deque(maxlen=RECENT_REVOCATIONS)

    def set_keys(
        self,
        now: float,
        changes: tuple[KeyChange, ...],
        key_ids: tuple[bytes, ...],
        digest: bytes,
        operator: MemberId | None,
        former_members: frozenset[MemberId] = frozenset(),
        earlier: frozenset[bytes] = frozenset(),
        newest_key_id: bytes = b"",
    ) -> None:
        """Go by the keys that this node holds now.

        Args:
            operator: the only one that may change them, if there is one.
            former_members: who may still come with the key that was retired last.
            earlier: ids of the keys that a rotation under way is going to end; they are sent to nobody.
        """
        is_start = not self.key_ids
        if not is_start and digest != self.digest:
            self.changed_at, self.may_differ = now, True
        self.newest_key_id = newest_key_id
        self._just_revoked.clear()
        self._changes, self.key_ids, self.digest, self._operator = changes, key_ids, digest, operator
        self._earlier = earlier
        rotations = {one.key_id: one for one in changes if one.step is KeyStep.ADD and one.rotates}
        for change in rotations.values():
            if change.key_id not in self._members:
                self._came_at[change.key_id] = -inf if is_start else now
                if is_start and former_members:
                    self._members[change.key_id] = former_members
                else:
                    self._members[change.key_id] = self._known_before(now, change.issuer)
                self._kept[change.key_id] = (change.issuer, now + CLOSED_S)
                if len(key_ids) > 1:  # else it is a start, long after the rotation
                    self._close(now)
        self._members = {id: members for id, members in self._members.items() if id in rotations}
        self._came_at = {id: at for id, at in self._came_at.items() if id in rotations}
        used = {(change.key_id, change.issuer) for change in changes if change.step is KeyStep.USE}
        self._kept = {id: kept for id, kept in self._kept.items() if id in key_ids and (id, kept[0]) not in used}
        if len(key_ids) == 1:
            self._closed_until = -inf

    def restore(self, contacts: Sequence[Contact]) -> None:
        """Store the members that this node knew before it started."""
        self._met_before = frozenset(contact.id for contact in contacts)

    # --- a rotation that runs here --------------------------------------------------------------

    def begin_rotation(self, now: float) -> None:
        """Count only those as members that came before, or before the revocations for which this is done."""
        first, last = self._revoking
        if now - last > SETTLED_S:  # for somebody else: who was revoked then may be in again
            first = now
            self._revoked.clear()
        self._began_at = first
        self._close(now)

    def end_rotation(self) -> None:
        """Admit newcomers again."""
        self._began_at, self._closed_until = None, -inf

    def record_own_revocation(self, now: float, revocation: Revocation) -> None:
        """Store who was revoked at this node, and when: an id that comes from now on may be the same owner's."""
        if not revocation.revoked:
            self._revoked.pop(revocation.subject, None)
            return
        first, last = self._revoking
        if now - last > SETTLED_S:
            first = now
            self._revoked.clear()
        self._revoking = (first, now)
        self._revoked[revocation.subject] = None

    def shut_out(self) -> list[MemberId]:
        """Return who is to have no key of a rotation that begins here: those revoked for it, then the newest others.

        Anybody with the old key can still reinstate them, and a member that was away would take them for old members.
        """
        revocations = sorted(self._context.membership.revocations.listing(), key=lambda one: one.version, reverse=True)
        named = self._revoked | dict.fromkeys(one.subject for one in revocations if one.revoked)
        return list(named)[:SHUT_OUT_MAX]

    def record_revocation(self, revocation: Revocation) -> None:
        """Remember a revocation that is news: the next key is sent together with it."""
        self._recent.append(revocation)
        self._just_revoked.add(revocation.subject)

    def _known_before(self, now: float, issuer: MemberId) -> frozenset[MemberId]:
        if self._began_at is None and self._before[0] == now:  # one message can bring 32 changes
            return self._before[1]
        if self._began_at is not None:
            return self._listed_since(self._began_at)
        settled = self._listed_since(now - SETTLED_S)
        before_cut = self._listed_since(min(now - SETTLED_S, self._cut_at(now, issuer) - CUT_MARGIN_S))
        # an old identity of an insider that comes back would else name a time before the others came
        before = before_cut if 2 * len(before_cut) > len(settled) else settled
        self._before = (now, before)
        return before

    def _listed_since(self, at: float) -> frozenset[MemberId]:
        """Return who was on the list at a time and has not left, those known for longest, as many as a key admits."""
        found = [one for one in self._context.membership if one.first_seen <= at and one.status is not Status.LEFT]
        if len(found) > ADMITTED_MAX:
            found = nsmallest(ADMITTED_MAX, found, key=_first_seen)
        return frozenset(member.id for member in found)

    def _cut_at(self, now: float, issuer: MemberId) -> float:
        """Return since when this node may have been cut off from who rotates: now, if it was not.

        It was, if the issuer is not live, or came back within the last minute; where an operator signs, if anybody did.
        """
        member = self._context.membership.get(issuer)
        others = self._context.membership if member is None else (member,)
        return min((_lost_at(now, one) for one in others if _was_lost(now, one)), default=now)

    # --- newcomers ------------------------------------------------------------------------------

    def is_closed(self, now: float) -> bool:
        """Return whether newcomers have to wait."""
        return now < self._closed_until

    def _close(self, now: float) -> None:
        if now >= self._opens_at:
            self._closed_until, self._opens_at = now + CLOSED_S, now + CLOSED_EVERY_S

    # --- who may change keys --------------------------------------------------------------------

    def sponsor(self, issuer: MemberId, sender: MemberId) -> MemberId:
        """Return who answers for a change of keys: its issuer, or its sender if the issuer is not on the list."""
        return sender if self._operator is None and self._context.membership.get(issuer) is None else issuer

    def accepts(self, now: float, issuer: MemberId, sender: MemberId) -> bool:
        """Return whether a change of keys is merged that somebody signed, and somebody sent."""
        context, issuer = self._context, self.sponsor(issuer, sender)
        if self._operator is not None or issuer == context.own_id:
            return True
        member, own = context.membership.get(issuer), context.membership.get(context.own_id)
        if member is None or own is None or context.membership.revocations.is_revoked(issuer):
            return False
        if now - member.first_seen >= SETTLED_S:
            return True
        is_young = now - own.first_seen < SETTLED_S
        return is_young and (not self._met_before or issuer in self._met_before or sender in self._met_before)

    def keeps(self, now: float, change: KeyChange) -> bool:
        """Return whether a change would retire the key of a rotation while another member hands it out.

        An insider ended each rotation so. No rotation hands its key out for longer than CLOSED_S; what was refused till
        then comes again with a sync.
        """
        issuer, until = self._kept.get(change.key_id, (change.issuer, now))
        return change.step is KeyStep.RETIRE and change.issuer != issuer and now < until and self._operator is None

    def accepts_late(self, change: KeyChange, admitted: frozenset[MemberId]) -> bool:
        """Return whether a change counts whose sender knows only keys that a rotation ended, which admit some members.

        It may be planted. But the other side of a partition may have rotated, too: that counts if the new key would
        have been sent to the issuer anyway.
        """
        is_revoked = self._context.membership.revocations.is_revoked(change.issuer)
        return change.rotates and (self._operator is not None or (change.issuer in admitted and not is_revoked))

    def outranks(self, one: KeyChange, other: KeyChange) -> bool:
        """Return whether the first of two rotations stays, where neither knew of the other.

        That is the one whose issuer may have the other's key; of two such, the one of the larger version. A node that
        has just started may know neither issuer: then one that came long before the other gives way.
        """
        stands, other_stands = self._stands(one, other), self._stands(other, one)
        if stands != other_stands:
            return stands
        at, other_at = self._came_at[one.key_id], self._came_at[other.key_id]
        if not stands and max(at, other_at) > min(at, other_at) + CLOSED_S:
            return at > other_at
        return (one.version, one.key_id) > (other.version, other.key_id)

    def _stands(self, change: KeyChange, other: KeyChange) -> bool:
        return self._operator is not None or change.issuer in self.admitted(other)

    # --- who may have what ----------------------------------------------------------------------

    def may_have(self, peer: MemberId, change: KeyChange) -> bool:
        """Return whether a peer may be sent a change. That it claims to hold the key already is no reason."""
        if change.issuer in self._just_revoked:
            return False
        if change.step is KeyStep.ADD and change.key_id in self._earlier and not self._runs_here(change):
            return False
        if change.step is not KeyStep.ADD or not change.rotates:
            return True
        if change.shuts_out(peer) or self._context.membership.revocations.is_revoked(peer):
            return False
        return peer in self._members.get(change.key_id, ())

    def _runs_here(self, change: KeyChange) -> bool:
        """Return whether a change adds the key of the rotation that runs here: no other rotation holds that up."""
        is_own = change.issuer in (self._context.own_id, self._operator)
        return is_own and self._began_at is not None and self._came_at.get(change.key_id, -inf) >= self._began_at

    def admitted(self, change: KeyChange) -> frozenset[MemberId]:
        """Return who may have the key that a rotation adds, and so may come with the keys that it ends.

        An id that it shuts out stays if it was never revoked: an insider's rotation would else name all members.
        """
        revocations = self._context.membership.revocations.listing()
        excluded = {one.subject for one in revocations if one.revoked or change.shuts_out(one.subject)}
        return self._members.get(change.key_id, frozenset()) - excluded

    def listed(self) -> frozenset[MemberId]:
        """Return who may still come with a key that no rotation retires: all that have not left. They may be away."""
        return self._listed_since(inf)

    def members_before(self, change: KeyChange) -> frozenset[MemberId]:
        """Return who may still come with a key that a change retires.

        After a rotation that is who may have the new key.
        """
        sets = {id(members): members for key_id, members in self._members.items() if key_id != change.key_id}
        if not change.rotates or not sets:
            return self.listed()
        return frozenset(islice(reduce(or_, sets.values(), frozenset()), ADMITTED_MAX))

    def offer(self, peer: MemberId) -> KeyringOffer:
        """Return what a peer is sent in a sync."""
        return KeyringOffer(tuple(change for change in self._changes if self.may_have(peer, change))[:KEY_CHANGES_MAX])

    # --- sending --------------------------------------------------------------------------------

    def send_to(self, now: float, peer: MemberId) -> None:
        """Send a member the changes that it lacks, with the latest revocations, and ask which keys it holds."""
        claims = [Claim(change) for change in self._unseen_by(peer)]
        claims += [Claim(revocation) for revocation in self._recent] if claims else []
        self.ask(now, peer, claims)

    def ask(self, now: float, peer: MemberId, claims: Sequence[Claim] = ()) -> None:
        """Ask a member which keys it holds."""
        self._asked[peer] = now
        self._gossip.send(now, peer, (ShowKeys(),), claims, piggyback=False)

    def is_behind(self, peer: MemberId) -> bool:
        """Return whether a member, by its last answer, lacks a change that it may have."""
        return bool(self._unseen_by(peer))

    def _unseen_by(self, peer: MemberId) -> list[KeyChange]:
        """Return the changes without which a peer holds other keys than this node, as far as it has shown them."""
        shown = self._shown.get(peer, ())

        def is_unseen(change: KeyChange) -> bool:
            if change.step is KeyStep.ADD:
                return change.key_id not in shown
            if change.step is KeyStep.USE:
                return change.key_id == self.key_ids[0] != next(iter(shown), b"")
            return change.key_id in shown

        unseen = [change for change in self._changes if is_unseen(change) and self.may_have(peer, change)]
        gone = [one for one in unseen if one.step is KeyStep.ADD and one.key_id not in self.key_ids]
        lacks_key = any(one.step is KeyStep.ADD and one not in gone for one in unseen)
        # the last rotation's key may be retired: it goes along with a later key, as the peer may have missed it
        return unseen if lacks_key else [one for one in unseen if one not in gone]

    def answer(self, now: float, peer: MemberId) -> None:
        """Send a peer the ids of the keys that this node holds."""
        context = self._context
        self._gossip.send(now, peer, (KeysShown(self.key_ids, context.membership.hash.hint),), piggyback=False)

    def record_shown(self, now: float, peer: MemberId, key_ids: Sequence[bytes]) -> bool:
        """Remember which keys a member holds; return False, and remember nothing, of one that is none or was not asked.

        With each answer comes a view hash, and one that differs costs this node a sync.
        """
        if self._context.membership.get(peer) is None or now - self._asked.get(peer, -inf) > ANSWER_LONGEST_S:
            return False
        self._shown[peer] = tuple(key_ids)
        return True

    def has_shown(self, peer: MemberId, key_id: bytes) -> bool:
        """Return whether a member, or this node itself, has shown a key."""
        return key_id in (self.key_ids if peer == self._context.own_id else self._shown.get(peer, ()))

    def forget(self, peer: MemberId) -> None:
        """Forget what one showed that is off the list."""
        self._shown.pop(peer, None)
        self._asked.pop(peer, None)

    def lacking(self, key_id: bytes) -> list[MemberId]:
        """Return the live members that may have a key, and have not shown it."""
        left_out = frozenset(self.left_out(key_id))
        live = self._context.membership.live_ids()
        return [id for id in live if id not in left_out and not self.has_shown(id, key_id)]

    def behind(self) -> list[MemberId]:
        """Return the live members that have not shown that they follow all changes of keys."""
        own_id, left_out = self._context.own_id, frozenset(self.left_out(self.key_ids[0]))
        live = self._context.membership.live_ids()
        return [id for id in live if id != own_id and id not in left_out and self.is_behind(id)]

    def left_out(self, key_id: bytes) -> list[MemberId]:
        """Return the live members that are not sent a key, as they came after the rotation that made it."""
        members = self._members.get(key_id)
        if members is None:
            return []
        return [
            id for id in self._context.membership.live_ids() if id not in members and not self.has_shown(id, key_id)
        ]
