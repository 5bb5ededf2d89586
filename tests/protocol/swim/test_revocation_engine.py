"""What a revocation does to one engine, in each state of its subject, and to its streams."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import (
    ChangeKind,
    Contact,
    Dial,
    Effect,
    ForgetContact,
    JoinEnded,
    RevocationMerged,
    Send,
    StreamClose,
    StreamSend,
    StreamVerdict,
)
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.revocations import revocation_rank
from shoal.protocol.swim.revocation_handler import REVOCATIONS_BURST
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.swim.sync.reasons import SyncReason
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import (
    Claim,
    Packet,
    Ping,
    SyncClaims,
    SyncRoot,
)
from shoal.protocol.wire.statement import VERSION_MAX, Process, Revocation, decode_statement
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    changes,
    deliver_claim,
    kinds,
    make_engine,
    messages_to,
    only,
    started,
    statements_to,
    status,
)
from tests.protocol.wire.sample import HOME, author

NOW = 1.0
ABOUT = SUBJECT.id
REVOKED, OLDER, NEWER, REINSTATED = (
    PEER.revoke(ABOUT, 10),
    PEER.revoke(ABOUT, 9),
    ACCUSER.revoke(ABOUT, 11),
    PEER.revoke(ABOUT, 11, revoked=False),
)
LEAVE, REAP = ChangeKind.LEAVE, ChangeKind.REAP


def stored(effects: list[Effect]) -> list[Revocation]:
    """Return the revocations that are to be stored."""
    return [effect.revocation for effect in only(RevocationMerged, effects)]


def in_state(state: str) -> Engine:
    """Return an engine in whose list the subject is in a state."""
    engine = started(ME, None, PEER.record(FIRST), ACCUSER.record(FIRST))
    if state != "unknown":
        deliver_claim(engine, 0.5, SUBJECT.record(FIRST))
    if state in ("suspect", "failed", "evicted", "reaped"):
        deliver_claim(engine, 0.5, ACCUSER.accuse(ABOUT, FIRST))
    if state in ("failed", "evicted", "reaped"):
        engine.suspicions.declare_failed(0.5, ABOUT)
        engine.context.timers.disarm(Timer.SUSPICION, ABOUT)  # it was served
    if state == "evicted":
        deliver_claim(engine, 0.5, PEER.evict(ABOUT, FIRST))
    if state == "reaped":
        member = engine.membership.get(ABOUT)
        assert member is not None
        engine.reaper.reap(0.5, member, 0.5)
    if state == "left":
        deliver_claim(engine, 0.5, SUBJECT.record(FIRST, has_left=True))
    if state in ("revoked", "reinstated"):
        deliver_claim(engine, 0.5, REVOKED)
    if state == "reinstated":
        deliver_claim(engine, 0.5, REINSTATED)
    engine.context.drain()
    return engine


# --- every state, every revocation --------------------------------------------------------------

REVOKED_CHANGES: dict[str, list[ChangeKind]] = {
    "unknown": [],
    "alive": [LEAVE, REAP],
    "suspect": [LEAVE, REAP],
    "failed": [LEAVE, REAP],
    "evicted": [LEAVE, REAP],
    "left": [REAP],
    "reaped": [],
    "revoked": [],
    "reinstated": [],
}
"""The changes that are published when a member is revoked, by its state before."""


@pytest.mark.parametrize("state", REVOKED_CHANGES)
def test_revoked_member_is_removed_everywhere(state: str) -> None:
    """A revoked member is removed from the list, view hash, names, address book, timers and broadcasts."""
    engine = in_state(state)
    effects = deliver_claim(engine, NOW, NEWER)
    assert stored(effects) == [NEWER]
    assert kinds(effects) == REVOKED_CHANGES[state]
    assert status(engine) is None
    assert engine.membership.find("n3") is None
    assert engine.context.book.get(ABOUT) is None
    assert engine.context.address(ABOUT) is None
    assert engine.membership.revocations.is_revoked(ABOUT)
    assert [key for key in engine.gossip.queue._sent if key[0] == ABOUT] == []
    assert all(about != ABOUT for _, about in engine.context.timers._armed)
    clean = started(ME, None, PEER.record(FIRST), ACCUSER.record(FIRST), NEWER)
    assert engine.membership.hash.digest == clean.membership.hash.digest
    assert engine.membership.seats_taken == 3
    assert [effect.id for effect in only(ForgetContact, effects)] == (
        [ABOUT] if state not in ("unknown", "left", "revoked", "reinstated") else []
    )


@pytest.mark.parametrize("state", [state for state, published in REVOKED_CHANGES.items() if published])
def test_revoked_members_changes_name_the_revoker(state: str) -> None:
    """The changes about a revoked member name its revoker, and their status is left."""
    engine = in_state(state)
    published = changes(deliver_claim(engine, NOW, NEWER), ABOUT)
    for change in published:
        assert change.evidence is not None
        assert (change.evidence.by, change.evidence.note) == (ACCUSER.id, "revoked")
    assert {change.status for change in published} == {Status.LEFT}


STATES = list(REVOKED_CHANGES)
DECISIONS: dict[str, Revocation] = {"older": OLDER, "revoked": REVOKED, "newer": NEWER, "reinstated": REINSTATED}
HELD: dict[str, dict[str, Revocation]] = {
    **{state: dict(DECISIONS) for state in STATES if state not in ("revoked", "reinstated")},
    "revoked": {"older": REVOKED, "revoked": REVOKED, "newer": NEWER, "reinstated": REINSTATED},
    "reinstated": {"older": REINSTATED, "revoked": REINSTATED, "newer": NEWER, "reinstated": REINSTATED},
}
"""The revocation that is held after each one arrives, by state: of one version, revoking beats reinstating."""
CELLS = [(state, decision) for state in STATES for decision in DECISIONS]


@pytest.mark.parametrize(("state", "decision"), CELLS, ids=[f"{state}-{decision}" for state, decision in CELLS])
def test_revocation_in_each_state_keeps_the_newest(state: str, decision: str) -> None:
    """The newest revocation is held, stored once, and its subject is listed only if it is not revoked."""
    engine = in_state(state)
    before, on_list = engine.membership.revocations.get(ABOUT), status(engine)
    effects = deliver_claim(engine, NOW, DECISIONS[decision])
    held = HELD[state][decision]
    assert engine.membership.revocations.get(ABOUT) == held
    news = held != before
    assert stored(effects) == ([held] if news else [])
    assert status(engine) is (None if held.revoked else on_list)
    root = engine.membership.hash.digest
    assert only(RevocationMerged, deliver_claim(engine, NOW, DECISIONS[decision])) == []
    assert engine.membership.hash.digest == root


@pytest.mark.parametrize(
    ("state", "decision", "better"),
    [("revoked", "older", REVOKED), ("reinstated", "older", REINSTATED), ("reinstated", "revoked", REINSTATED)],
)
def test_revocation_that_is_outdated_is_answered_with_the_newer(state: str, decision: str, better: Revocation) -> None:
    """An outdated revocation is answered with the newer one, once per probe interval and subject."""
    engine = in_state(state)
    engine.gossip.queue.drop(None)  # type: ignore[arg-type]  # what is not about a membership
    assert statements_to(deliver_claim(engine, NOW, DECISIONS[decision]), PEER.id) == [better]
    assert statements_to(deliver_claim(engine, NOW + 0.1, DECISIONS[decision]), PEER.id) == []
    assert engine.counters.corrections == 1


def test_revocation_that_is_held_is_not_answered() -> None:
    engine = in_state("revoked")
    assert statements_to(deliver_claim(engine, NOW, REVOKED), PEER.id) == []
    assert engine.counters.corrections == 0


# --- what a revoked member may still do ---------------------------------------------------------


@pytest.mark.parametrize("age", [0, 1, 1_000])
@pytest.mark.parametrize("has_left", [True, False])
@pytest.mark.parametrize("way", ["gossip", "introduction"])
def test_revoked_members_record_is_refused(way: str, has_left: bool, age: int) -> None:
    """A revoked member's record is refused whatever its incarnation, status and sender; it gets no answer."""
    engine = in_state("revoked")
    root, record = engine.membership.hash.digest, SUBJECT.record(FIRST + age, has_left=has_left)
    if way == "gossip":
        effects = deliver_claim(engine, NOW, record)
    else:
        effects = engine.handle_introduced(NOW, ABOUT, Packet((Ping(1),)), record)
    assert status(engine) is None
    assert engine.membership.hash.digest == root
    assert messages_to(effects, ABOUT) == []
    assert statements_to(effects, ABOUT) == []
    assert engine.counters.claims_refused == 1
    assert changes(effects) == []


@pytest.mark.parametrize("purpose", list(Purpose))
@pytest.mark.parametrize("dialled", [True, False])
def test_revoked_peers_streams_are_refused(purpose: Purpose, dialled: bool) -> None:
    """A revoked peer's stream is refused whichever side dialed, for every purpose."""
    engine = in_state("revoked")
    candidate = Candidate(ABOUT, SUBJECT.key, "n3", "", HOME, purpose, Process(1, 1))
    effects = engine.handle_stream_proposed(NOW, 7, candidate, dialled=dialled)
    assert only(StreamVerdict, effects) == [StreamVerdict(7, Refusal.REVOKED)]


def test_revoked_peers_streams_are_closed() -> None:
    """A revocation closes all streams with its subject, dialed from either side, and no others."""
    engine = in_state("alive")
    theirs, others = engine.new_stream(), engine.new_stream()
    engine.handle_stream_opened(NOW, theirs, ABOUT, Purpose.SYNC)
    engine.handle_stream_opened(NOW, others, PEER.id, Purpose.SYNC)
    engine.syncs.request(NOW, ABOUT, SyncReason.RECONNECTED)
    (dial,) = only(Dial, engine.context.drain())
    effects = deliver_claim(engine, NOW, REVOKED)
    assert {effect.stream for effect in only(StreamClose, effects)} == {theirs, dial.stream}
    assert len(engine.streams) == 1
    assert engine.handle_stream_message(NOW, theirs, SyncRoot(bytes(16), bytes(16))) == []


def test_revoked_peers_join_ends_with_the_reason() -> None:
    engine = started(ME)
    stream, _ = engine.join(0.0, HOME)
    engine.handle_stream_opened(0.0, stream, ABOUT)
    ended = only(JoinEnded, deliver_claim(engine, NOW, REVOKED))
    assert [(end.peer, end.refusal) for end in ended] == [(None, Refusal.REVOKED)]


@pytest.mark.parametrize("dialled", [True, False])
def test_revoked_peers_stream_that_opens_too_late_is_closed(dialled: bool) -> None:
    """A stream that was admitted before its peer was revoked, and opens after it, is closed."""
    engine = in_state("alive")
    stream = engine.new_stream()
    if dialled:
        engine.syncs.request(NOW, ABOUT, SyncReason.RECONNECTED)
        stream = only(Dial, engine.context.drain())[0].stream
    candidate = Candidate(ABOUT, SUBJECT.key, "n3", "", HOME, Purpose.SYNC, Process(1, 1))
    effects = engine.handle_stream_proposed(NOW, stream, candidate, dialled=dialled)
    assert only(StreamVerdict, effects) == [StreamVerdict(stream, None)]
    deliver_claim(engine, NOW, REVOKED)
    effects = engine.handle_stream_opened(NOW, stream, ABOUT, None if dialled else Purpose.SYNC)
    assert only(StreamClose, effects) == [StreamClose(stream)]
    assert len(engine.streams) == 0
    assert engine.handle_stream_message(NOW, stream, SyncRoot(bytes(16), bytes(16))) == []


def test_revoked_peer_gets_only_a_close_on_the_stream_of_its_revocation() -> None:
    """A peer that sends its own revocation in a sync gets nothing more on that stream but its close."""
    engine = in_state("alive")
    stream = engine.new_stream()
    engine.handle_stream_opened(NOW, stream, ABOUT, Purpose.SYNC)
    engine.handle_stream_message(NOW, stream, SyncRoot(bytes(16), bytes(16)))
    engine.handle_stream_sent(NOW, stream)
    effects = engine.handle_stream_message(NOW, stream, SyncClaims((Claim(REVOKED),), (), (), True))
    assert [effect for effect in effects if isinstance(effect, StreamSend | StreamClose)] == [StreamClose(stream)]


def test_revoked_newcomer_whose_record_came_first_is_removed() -> None:
    """A packet with a newcomer's record and its revocation, in either order, leaves it off the list."""
    for claims in ((SUBJECT.record(FIRST), REVOKED), (REVOKED, SUBJECT.record(FIRST))):
        engine = in_state("unknown")
        engine.handle_packet(NOW, PEER.id, Packet((), tuple(Claim(statement) for statement in claims)))
        assert status(engine) is None
        assert engine.membership.live_count == 3


def test_revoked_contact_on_disk_is_not_contacted() -> None:
    """A revoked contact that is still on disk is not contacted: the process ended between the two writes."""
    engine = make_engine()
    contact = Contact.of(SUBJECT.record(FIRST))
    engine.start(0.0, [contact, Contact.of(PEER.record(FIRST))], revocations=[REVOKED])
    asked: set[MemberId] = set()
    while (due := engine.next_deadline()) is not None and due < 20.0:
        asked |= {send.to for send in only(Send, engine.handle_timer(due))}
    assert asked == {PEER.id}


def test_revoked_probe_target_is_not_a_failed_probe() -> None:
    """A probe whose target is revoked meanwhile neither accuses it nor raises the awareness score."""
    engine = started(ME, None, SUBJECT.record(FIRST))
    now = 0.0
    while engine.prober.current is None:
        now = engine.next_deadline() or 0.0
        engine.handle_timer(now)
    deliver_claim(engine, now, REVOKED)
    while (due := engine.next_deadline()) is not None and due < now + 5.0:
        engine.handle_timer(due)
    assert engine.context.awareness.score == 0
    assert status(engine) is None


# --- notifying ----------------------------------------------------------------------------------


def test_revoked_member_gets_the_revocation_from_its_issuer() -> None:
    """The node that revokes a member sends it the revocation, and keeps its key to encrypt that datagram."""
    engine = in_state("alive")
    raw = engine.sign_revocation(ABOUT, 1_000, revoked=True)
    decision = decode_statement(raw)
    assert isinstance(decision, Revocation)
    assert (decision.issuer, decision.issuer_key, decision.version) == (ME.id, ME.key, 1_000)
    assert status(engine) is Status.ALIVE
    effects = engine.merge_revocation(NOW, decision)
    assert statements_to(effects, ABOUT) == [decision]
    assert engine.public_key(ABOUT) == SUBJECT.key
    assert status(engine) is None


def test_revoked_contact_that_was_reaped_gets_the_revocation() -> None:
    """A revoked node that was reaped gets its revocation too: its address and key are still in the address book."""
    engine = in_state("reaped")
    decision = decode_statement(engine.sign_revocation(ABOUT, 1_000, revoked=True))
    assert isinstance(decision, Revocation)
    effects = engine.merge_revocation(NOW, decision)
    assert statements_to(effects, ABOUT) == [decision]
    assert engine.public_key(ABOUT) == SUBJECT.key


def test_revoked_former_member_is_stored_with_its_time_of_membership() -> None:
    """Each revocation of a former member is stored with the time of its membership.

    A second revocation replaces the first, which may not be on disk yet.
    """
    engine = in_state("alive")
    effects = [
        *deliver_claim(engine, NOW, REVOKED),
        *deliver_claim(engine, NOW, PEER.revoke(ABOUT, REVOKED.version + 1)),
    ]
    assert [effect.member_s for effect in only(RevocationMerged, effects)] == [NOW / 2, NOW / 2]


def test_revocation_is_broadcast_by_every_receiver() -> None:
    """A revocation is broadcast by every node that learns of it, and no record of its subject replaces it."""
    engine = in_state("alive")
    deliver_claim(engine, NOW, REVOKED)
    deliver_claim(engine, NOW, SUBJECT.record(FIRST + 1))
    engine.gossip.handle_timer(NOW)
    assert REVOKED in statements_to(engine.context.drain(), PEER.id)


def test_revocation_of_an_unknown_id_is_held() -> None:
    """A revocation of an unknown id is stored and broadcast, and keeps a later record of that id off the list."""
    engine = in_state("unknown")
    effects = deliver_claim(engine, NOW, REVOKED)
    assert stored(effects) == [REVOKED]
    assert statements_to(effects, ABOUT) == []
    assert len(engine.gossip.queue) > 0
    deliver_claim(engine, NOW, SUBJECT.record(FIRST))
    assert status(engine) is None


def test_revocation_of_oneself_or_beyond_the_largest_is_not_signed() -> None:
    """Signing a revocation of oneself, or one after the largest version, raises InvalidRequest."""
    engine = in_state("alive")
    with pytest.raises(InvalidRequest, match="leave the cluster"):
        engine.sign_revocation(ME.id, 1_000, revoked=True)
    deliver_claim(engine, NOW, PEER.revoke(ABOUT, VERSION_MAX))
    with pytest.raises(InvalidRequest, match="timestamp is at the maximum"):
        engine.sign_revocation(ABOUT, 1_000, revoked=False)


def test_revocation_signed_here_has_a_version_above_the_stored_one() -> None:
    """A new revocation gets a version above the stored one, even if that is ahead of this node's clock."""
    engine = in_state("revoked")
    decision = decode_statement(engine.sign_revocation(ABOUT, 3, revoked=False))
    assert isinstance(decision, Revocation)
    assert decision.version == REVOKED.version + 1
    engine.merge_revocation(NOW, decision)
    assert not engine.membership.revocations.is_revoked(ABOUT)


# --- budgets ------------------------------------------------------------------------------------


def revocations_of_many(count: int, version: int = 1) -> list[Revocation]:
    """Return revocations of ids that nobody knows."""
    return [PEER.revoke(author(5_000 + number).id, version) for number in range(count)]


def accepted_count(engine: Engine, now: float, revocations: list[Revocation]) -> int:
    """Deliver revocations by gossip; return how many are accepted."""
    return sum(len(only(RevocationMerged, deliver_claim(engine, now, decision))) for decision in revocations)


def test_revocations_by_gossip_have_a_budget() -> None:
    """Gossip brings at most 256 new revocations at once, then 8 per probe interval; known ones cost nothing."""
    engine = in_state("alive")
    revocations = revocations_of_many(REVOCATIONS_BURST + 50)
    assert accepted_count(engine, NOW, revocations) == REVOCATIONS_BURST
    assert accepted_count(engine, NOW, revocations[:REVOCATIONS_BURST]) == 0
    assert accepted_count(engine, NOW + 1.0, revocations[REVOCATIONS_BURST:]) == 8


def test_revocations_of_the_same_version_have_a_budget_too() -> None:
    """Revocations of the same version that each outrank the one before spend the same budget."""
    engine = in_state("alive")
    revocations = [PEER.revoke(ABOUT, 10, salt=b"%d" % number) for number in range(2_000)]
    assert accepted_count(engine, NOW, sorted(revocations, key=revocation_rank)) <= REVOCATIONS_BURST


def test_synced_revocations_are_all_merged_but_relayed_within_the_budget() -> None:
    engine = in_state("alive")
    decisions = revocations_of_many(REVOCATIONS_BURST + 50)
    engine.updates.accept_all(NOW, PEER.id, [Claim(decision) for decision in decisions])
    assert len(only(RevocationMerged, engine.context.drain())) == len(decisions)
    assert len(engine.gossip.queue) < REVOCATIONS_BURST + 10  # and some records
