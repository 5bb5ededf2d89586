"""Push-pull sync: anti-entropy over one stream, with traffic proportional to the differences.

initiator                                         responder
SyncRoot ---------------------------------------->  same view, same keyring: SyncEnd
         <----------------------------------------  SyncBuckets (256 digests)
SyncSummaries (a page of the listing) ----------->
         <----------------------------------------  SyncClaims ... (what you lack in it, what I want)
SyncClaims ... (what was wanted)
SyncSummaries (the next page), or SyncEnd ------->
         <----------------------------------------  SyncClaims ..., or SyncEnd

If the keyrings differ, each side sends a KeyringOffer after revocations and members have been exchanged, that is,
before the first page of facts or the end. A node therefore never gets a new key without the revocations of those who
must not have it.

A page has at most SUMMARIES_MAX entries and never spans both members and facts, so a join completes as soon as the
members are known. Each frame is built only after the previous one was sent (`next_message`), so a greedy or slow peer
ties up at most one page of memory. A message that `EXPECTED` does not allow raises MalformedMessage.
"""

from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from itertools import islice

from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.protocol.swim.members.member import bounded_age_s
from shoal.protocol.swim.members.view_hash import DIGEST_SIZE
from shoal.protocol.swim.sync.listing import END, MEMBERS_END, START, claims_about, iterate_summaries, position_of
from shoal.protocol.swim.updates.handler import UpdateHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import (
    Claim,
    KeyringOffer,
    StreamMessage,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncKey,
    SyncRoot,
    SyncSummaries,
    Topic,
)
from shoal.protocol.wire.statement import OTHER_STATEMENTS, Record, Revocation, statement_subject
from shoal.protocol.wire.stream import STREAM_MESSAGE_SIZE_MAX
from shoal.protocol.wire.sync import CLAIMS_MAX, CLAIMS_SIZE_MAX, SUMMARIES_MAX

Gone = tuple[MemberId, int, int]
"""The ID, incarnation and age in seconds of a reaped or pruned member."""
GONE_SIZE_MAX = 34
"""Encoded size of a `Gone`. A wanted key is smaller (20 bytes)."""
LINES_MAX = 2_048
"""Entries examined per frame (about 10 ms). It bounds the work when thousands of entries in a row are skipped."""


class SyncStage(Enum):
    """The message that one side of a sync expects next."""

    ROOT = auto()
    """Responder: the initiator's SyncRoot."""
    ANSWER = auto()
    """Initiator: SyncEnd or SyncBuckets."""
    PAGE = auto()
    """Responder: the next page, the claims that it requested, or the end."""
    CLAIMS = auto()
    """Initiator: the response to a page."""
    KEYS = auto()
    """Initiator: the responder's keyring."""
    END = auto()
    """Initiator: the end."""
    DONE = auto()


EXPECTED: dict[SyncStage, tuple[type, ...]] = {
    SyncStage.ROOT: (SyncRoot,),
    SyncStage.ANSWER: (SyncEnd, SyncBuckets),
    SyncStage.PAGE: (KeyringOffer, SyncSummaries, SyncClaims, SyncEnd),
    SyncStage.CLAIMS: (SyncClaims,),
    SyncStage.KEYS: (KeyringOffer,),
    SyncStage.END: (SyncEnd,),
    SyncStage.DONE: (),
}


class PushPullSync:
    """The state machine for one side of a sync."""

    def __init__(
        self,
        context: Context,
        peer: MemberId,
        updates: UpdateHandler,
        keys: KeySharing,
        stage: SyncStage,
        *,
        to_newcomer: bool = False,
    ) -> None:
        """Begin as initiator (SyncStage.ANSWER: it sends first) or as responder (SyncStage.ROOT)."""
        self._context = context
        self._peer = peer
        self._updates = updates
        self._keys = keys
        self._to_newcomer = to_newcomer
        self.stage = stage
        self.knows_members = False
        """Whether both sides have exchanged all members."""
        self._now = 0.0
        self._offers_keys = False
        """Whether the keyrings differ, and this side has not sent its own yet."""
        self._is_peer_alone = False
        """Whether the peer lists no third member. It is only determined while this node has unheard members."""
        self._received: set[MemberId] = set()
        """The members whose records the responder has sent meanwhile."""
        self._buckets = b""
        self._until = START
        """The end of the previous page."""
        self._wanted: dict[SyncKey, None] = {}
        self._forgotten: dict[Gone, None] = {}
        self._beaten: dict[SyncKey, None] = {}
        """Revocations for which this side has a newer version than the responder sent."""
        self._outgoing: Iterator[StreamMessage] = iter(())
        self._next: StreamMessage | None = None
        if stage is SyncStage.ANSWER:
            # Only a listing can confirm unheard members, so the sync must not end at a digest that matches.
            digest = bytes(DIGEST_SIZE) if context.unheard else context.membership.hash.digest
            self._queue((SyncRoot(digest, keys.digest),))

    @property
    def is_done(self) -> bool:
        """Whether both sides have finished sending."""
        return self.stage is SyncStage.DONE and self._next is None

    @property
    def has_more(self) -> bool:
        """Whether this side has another message to send."""
        return self._next is not None

    def next_message(self, now: float) -> StreamMessage | None:
        """Return the next message to send, or None while waiting for the peer."""
        self._now = now
        message = self._next
        if message is not None:
            self._next = next(self._outgoing, None)
        return message

    def _queue(self, messages: Iterable[StreamMessage]) -> None:
        self._outgoing = iter(messages)
        self._next = next(self._outgoing, None)

    def receive(self, now: float, message: StreamMessage) -> None:
        """Handle the peer's next message. Call `next_message` for the responses.

        Raises:
            MalformedMessage: the message is not allowed in this stage, or this side has not finished sending.
        """
        if self._next is not None or not isinstance(message, EXPECTED[self.stage]):
            raise MalformedMessage(f"unexpected {type(message).__name__} in sync stage {self.stage.name}")
        self._now = now
        match message:
            case SyncRoot():
                self._answer_root(message)
            case KeyringOffer():
                self._handle_keys(now, message)
            case SyncBuckets():
                self._offers_keys = message.keyring_digest != self._keys.digest
                differing = self._context.membership.hash.differing_buckets(message.digests)
                self._buckets = bytes(sorted({*differing, *self._context.unheard.buckets}))
                self._queue(self._continue())
            case SyncSummaries():
                listed = self._check_page(message)  # send what the peer lacks in it, and then this side's requests
                self._check_listed_members(message)
                self._queue(self._send_claims(self._lacking(message, listed), lambda: self._want(listed)))
            case SyncClaims():
                self._handle_claims(now, message)
            case _:
                self._handle_end()

    def _handle_keys(self, now: float, message: KeyringOffer) -> None:
        """Merge the peer's key changes. The responder replies with its own, once."""
        if self.stage is SyncStage.PAGE and not self._offers_keys:
            raise MalformedMessage("unexpected keyring offer: already received, or the keyrings match")
        self._updates.accept_all(now, self._peer, [Claim(change) for change in message.changes])
        if self.stage is SyncStage.PAGE:
            self._offers_keys = False
            self._queue((self._keys.offer(self._peer),))
        else:
            self._queue(self._continue())

    def _handle_end(self) -> None:
        self.knows_members = True
        if self.stage is SyncStage.PAGE:
            self._queue((SyncEnd(),))
        self.stage = SyncStage.DONE

    # --- responder ------------------------------------------------------------------------------

    def _answer_root(self, message: SyncRoot) -> None:
        self._offers_keys = message.keyring_digest != self._keys.digest
        if not self._offers_keys and message.view_digest == self._context.membership.hash.digest:
            self.stage = SyncStage.DONE
            self.knows_members = True
            self._queue((SyncEnd(),))
            return
        self.stage = SyncStage.PAGE
        self._queue((SyncBuckets(self._context.membership.hash.encode_buckets(), self._keys.digest),))

    def _check_page(self, message: SyncSummaries) -> dict[SyncKey, Summary]:
        """Check that a page follows the previous one, is sorted, and is full unless it is the last.

        Every page costs a scan of all members, so a peer must not be able to send many short ones.

        Raises:
            MalformedMessage: the page breaks one of these rules.
        """
        if not self._until <= message.after < message.until:
            raise MalformedMessage("listing page does not follow the previous page")
        if message.until not in (MEMBERS_END, END) and len(message.summaries) < SUMMARIES_MAX:
            raise MalformedMessage(f"listing page ended early, after {len(message.summaries)} entries")
        self.knows_members = self.knows_members or message.after >= MEMBERS_END
        last = message.after
        for summary in message.summaries:
            position = position_of((summary.topic, summary.id))
            if not last < position <= message.until or summary.id[-1] not in message.buckets:
                raise MalformedMessage("listing entry is out of order or outside the requested buckets")
            last = position
        self._until = message.until
        return {(summary.topic, summary.id): summary for summary in message.summaries}

    def _check_listed_members(self, page: SyncSummaries) -> None:
        """Find out from the initiator's listing whether it is alone. It has the members in the buckets it omits."""
        if self._context.unheard and page.after == START and page.until == MEMBERS_END:
            listed = {summary.id for summary in page.summaries if summary.topic is Topic.MEMBER}
            lists_others = not listed <= {self._peer, self._context.own_id}
            self._is_peer_alone = not lists_others and all(id[-1] in page.buckets for id in self._third_members())

    def _third_members(self) -> set[MemberId]:
        return {member.id for member in self._context.membership} - {self._peer, self._context.own_id}

    def _lacking(self, page: SyncSummaries, listed: dict[SyncKey, Summary]) -> Iterator[SyncKey]:
        for ours in iterate_summaries(self._context, page.buckets, page.after, page.until):
            key = (ours.topic, ours.id)
            theirs = listed.pop(key, None)
            if theirs is None or theirs.version < ours.version:
                yield key
            elif theirs.version > ours.version:
                self._wanted[key] = None
            elif theirs.mark != ours.mark:
                self._wanted[key] = None
                yield key
        yield from [(Topic.REVOCATION, summary.id) for summary in listed.values() if self._is_superseded(summary)]

    def _is_superseded(self, summary: Summary) -> bool:
        """Return whether a revocation in the local store supersedes a summary."""
        held = self._context.membership.revocations.get_unshared(summary.id)
        if held is None:
            return False
        return held.revoked if summary.topic is Topic.MEMBER else held.version >= summary.version

    def _want(self, listed: dict[SyncKey, Summary]) -> None:
        """Request the entries that only the peer has, or queue tombstones for them."""
        context = self._context
        for key, theirs in listed.items():
            if context.standing.has_left and theirs.topic is not Topic.REVOCATION:  # a node that left tracks no members
                continue
            gone = self._gone(theirs.id, theirs.version) if theirs.topic is Topic.MEMBER else None
            if gone is not None:
                self._forgotten[gone] = None
            elif theirs.topic is not Topic.MEMBER or not context.membership.revocations.is_revoked(theirs.id):
                self._wanted[key] = None

    def _gone(self, id: MemberId, incarnation: int) -> Gone | None:
        forgotten = self._context.membership.forgotten(id)
        if forgotten is None or incarnation > forgotten[0]:
            return None
        return id, forgotten[0], bounded_age_s(self._now - forgotten[1])

    # --- initiator ------------------------------------------------------------------------------

    def _continue(self) -> Iterator[StreamMessage]:
        """Generate the claims requested for the previous page, then the keyring, the next page or the end."""
        if self._wanted or self._forgotten or self._beaten:
            wanted = sorted(self._wanted | self._beaten, key=position_of)
            self._wanted.clear()
            self._beaten.clear()
            yield from self._send_claims(wanted)
        if self._offers_keys and (not self._buckets or self._until >= MEMBERS_END):
            self._offers_keys = False
            self.stage = SyncStage.KEYS
            yield self._keys.offer(self._peer)
            return
        if not self._buckets or self._until == END:
            self.stage = SyncStage.END
            self.knows_members = True
            yield SyncEnd()
            return
        self.stage = SyncStage.CLAIMS
        yield self._next_page()

    def _next_page(self) -> SyncSummaries:
        after, until = self._until, MEMBERS_END if self._until < MEMBERS_END else END
        self.knows_members = self.knows_members or after >= MEMBERS_END
        summaries = tuple(islice(iterate_summaries(self._context, self._buckets, after, until), SUMMARIES_MAX))
        if len(summaries) == SUMMARIES_MAX:
            until = position_of((summaries[-1].topic, summaries[-1].id))
        self._until = until
        return SyncSummaries(self._buckets, after, until, summaries)

    # --- both -----------------------------------------------------------------------------------

    def _handle_claims(self, now: float, message: SyncClaims) -> None:
        for claim in self._updates.accept_all(now, self._peer, message.claims):
            statement = claim.statement
            if not isinstance(statement, OTHER_STATEMENTS):
                gone = self._gone(statement_subject(statement), statement.incarnation)
                if gone is not None:
                    self._forgotten[gone] = None
        for id, incarnation, age_s in message.forgotten:
            self._updates.handle_forgotten(now, id, incarnation, age_s)
            if id == self._context.own_id:
                self._updates.outrank_forgotten(now, incarnation)
        if self.stage is SyncStage.PAGE:  # the claims that this side requested
            return
        self._beaten |= dict.fromkeys(self._find_beaten(message))
        self._wanted |= dict.fromkeys(message.wanted)
        if len(self._wanted) > SUMMARIES_MAX:
            raise MalformedMessage(f"peer requested more entries than were listed (over {SUMMARIES_MAX})")
        self._check_wanted_members(message)
        if message.last:
            self._queue(self._continue())

    def _check_wanted_members(self, message: SyncClaims) -> None:
        """Find out from the responder's requests whether it is alone, or else which unheard members it lacks."""
        if not self._context.unheard or self._until > MEMBERS_END:
            return
        self._received.update(claim.statement.id for claim in message.claims if type(claim.statement) is Record)
        if message.last:
            lacking = {id for topic, id in self._wanted if topic is Topic.MEMBER} - self._received
            self._is_peer_alone = lacking >= self._third_members()
            self._context.unheard.handle_lacking(self._peer, lacking, is_alone=self._is_peer_alone)

    def _find_beaten(self, message: SyncClaims) -> Iterator[SyncKey]:
        revocations = self._context.membership.revocations
        for statement in (claim.statement for claim in message.claims):
            if isinstance(statement, Revocation):
                held = revocations.get(statement.subject)
                if held is not None and held.raw != statement.raw:
                    yield Topic.REVOCATION, held.subject
            elif isinstance(statement, Record):
                held = revocations.get_unshared(statement.id)
                if held is not None and held.revoked:
                    yield Topic.REVOCATION, held.subject

    def _send_claims(self, keys: Iterable[SyncKey], then: Callable[[], None] | None = None) -> Iterator[SyncClaims]:
        """Generate bounded frames with the statements for some entries. `then` runs before the last frame is built.

        A record and its accusations share a frame, so a newcomer never sees one without the other. Members and facts
        never share one, because a frame is verified as a whole before any of it is merged.
        """
        part: list[Claim] = []
        size = 0
        for count, key in enumerate(keys, 1):
            if count % LINES_MAX == 0:
                yield SyncClaims(tuple(part), (), (), last=False)
                part, size = [], 0
            topic, id = key
            if topic is Topic.MEMBER and self._context.unheard.is_withheld(id, is_peer_alone=self._is_peer_alone):
                continue
            group = claims_about(self._context, self._now, key, to_newcomer=self._to_newcomer)
            if topic is Topic.MEMBER:
                group = (*group, *self._updates.endorse(self._now, id))
            group_size = sum(map(encoded_claim_size, group))
            begins_facts = bool(group and part) and _is_fact(group[0]) and not _is_fact(part[-1])
            if part and (size + group_size > CLAIMS_SIZE_MAX or len(part) + len(group) > CLAIMS_MAX or begins_facts):
                yield SyncClaims(tuple(part), (), (), last=False)
                part, size = [], 0
            part += group
            size += group_size
        if then is not None:
            then()
        wanted = tuple(self._wanted)
        forgotten = tuple(islice(self._forgotten, SUMMARIES_MAX))
        self._wanted.clear()
        self._forgotten.clear()
        if size + GONE_SIZE_MAX * (len(wanted) + len(forgotten)) > STREAM_MESSAGE_SIZE_MAX:
            yield SyncClaims(tuple(part), wanted, (), last=False)
            part = []
            wanted = ()
        yield SyncClaims(tuple(part), wanted, forgotten, last=True)


def _is_fact(claim: Claim) -> bool:
    return isinstance(claim.statement, Fact)
