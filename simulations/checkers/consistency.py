"""Checks that an engine's caches and indexes match the data that they are derived from."""

from collections import defaultdict
from hashlib import blake2b

from shoal.protocol.status import Status
from shoal.protocol.swim.gossip.broadcast_queue import BroadcastQueue
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.view_hash import BUCKET_COUNT, entry_fingerprint
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact, fact_id, size_without_digest
from shoal.protocol.wire.statement import Record, Revocation
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.world import Node, Step, World

MARKS_MAX = 20_000


class PartsAgree(Checker):
    """An engine's view hash, indexes, probe ring, timers and broadcasts are consistent with its member list."""

    name = "parts-agree"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._entry_digests: dict[tuple[bytes, bool, bool], bytes] = {}
        self._revocation_digests: dict[bytes, bytes] = {}
        self._fact_digests: dict[bytes, tuple[MemberId, bytes]] = {}
        self._buckets: dict[tuple[bytes, ...], bytes] = {}
        self._left_at: dict[tuple[int, int], float] = {}
        """Local time of each node's last leave or rejoin. Earlier suspects have no timer until accused again."""

    def see_own_record(self, step: Step, before: Record | None, now: Record) -> None:
        """Record when a node leaves and returns."""
        if now.has_left or (before is not None and before.has_left):
            self._left_at[step.node.index, step.node.life] = step.node.now(step.at)

    def audit(self, node: Node) -> None:
        members = list(node.engine.membership)
        for text in (
            self._hash(node, members),
            _live(node, members),
            _names(node, members),
            _ring(node),
            _broadcasts(node.engine.gossip.queue),
            _facts(node),
            self._timers(node, members),
        ):
            if text:
                self.violate(self.world.now, node, text)

    # --- the view hash --------------------------------------------------------------------------

    def _mark(self, member: Member) -> bytes:
        entry = member.entry
        key = (entry.record.raw, bool(entry.accusations), entry.is_left_or_evicted)
        mark = self._entry_digests.get(key)
        if mark is None:
            if len(self._entry_digests) >= MARKS_MAX:
                self._entry_digests.clear()
            mark = self._entry_digests[key] = entry_fingerprint(entry)
        return mark

    def _hash(self, node: Node, members: list[Member]) -> str:
        buckets: defaultdict[int, list[bytes]] = defaultdict(list)
        for member in members:
            mark = self._mark(member)
            if mark != member.mark:
                return f"{member.record.name}'s mark does not match its entry"
            buckets[member.entry.record.id[-1]].append(mark)
        for revocation in node.engine.membership.revocations.shared():
            buckets[revocation.subject[-1]].append(self._revocation_digest(revocation))
        for fact in node.engine.membership.facts:
            id, mark = self._fact_mark(fact)
            buckets[id[-1]].append(mark)
        hash = node.engine.membership.hash
        digests = [self._bucket(())] * BUCKET_COUNT
        for bucket, marks in buckets.items():
            digests[bucket] = self._bucket(tuple(sorted(marks)))
        if hash.encode_buckets() != b"".join(digests):
            return "the bucket digests do not match the marks of the members, revocations and facts"
        if hash.digest != blake2b(hash.encode_buckets(), digest_size=16, person=b"shoal-view").digest():
            return "the view digest does not match its buckets"
        return ""

    def _bucket(self, marks: tuple[bytes, ...]) -> bytes:
        """Recompute a bucket's digest as specified in docs/protocol.md."""
        digest = self._buckets.get(marks)
        if digest is None:
            if len(self._buckets) >= MARKS_MAX:
                self._buckets.clear()
            digest = self._buckets[marks] = blake2b(b"".join(marks), digest_size=16, person=b"shoal-bucket").digest()
        return digest

    def _revocation_digest(self, revocation: Revocation) -> bytes:
        """Recompute a revocation's contribution to the digest as specified in docs/protocol.md."""
        mark = self._revocation_digests.get(revocation.raw)
        if mark is None:
            if len(self._revocation_digests) >= MARKS_MAX:
                self._revocation_digests.clear()
            mark = self._revocation_digests[revocation.raw] = blake2b(
                revocation.raw, digest_size=16, person=b"shoal-revocation"
            ).digest()
        return mark

    def _fact_mark(self, fact: Fact) -> tuple[MemberId, bytes]:
        """Recompute a fact's ID and contribution to the digest as specified in docs/protocol.md."""
        known = self._fact_digests.get(fact.raw)
        if known is None:
            if len(self._fact_digests) >= MARKS_MAX:
                self._fact_digests.clear()
            mark = blake2b(fact.raw, digest_size=16, person=b"shoal-fact").digest()
            known = self._fact_digests[fact.raw] = fact_id(fact.owner, fact.key), mark
        return known

    # --- timers ---------------------------------------------------------------------------------

    def _timers(self, node: Node, members: list[Member]) -> str:
        """Return the first suspect without a deadline, or departed member without a reap time, or the reverse."""
        context = node.engine.context
        left_at = self._left_at.get((node.index, node.life), float("-inf"))
        suspects: set[MemberId] = set()
        gone: set[MemberId] = set()
        for member in members:
            status = member.status
            if status is Status.ALIVE or member.id == context.own_id:
                continue
            if status is not Status.SUSPECT:
                gone.add(member.id)
            elif not node.engine.standing.has_left and member.since > left_at:
                suspects.add(member.id)
        armed = context.timers._armed
        judged = {MemberId(about) for timer, about in armed if timer is Timer.SUSPICION and isinstance(about, bytes)}
        reaped = {MemberId(about) for timer, about in armed if timer is Timer.REAP and isinstance(about, bytes)}
        asked = {target for target, _ in node.engine.pinger._outstanding.values()}
        if not suspects <= judged | asked:
            return f"{_name(node, suspects - judged - asked)} is suspect, but no verdict is pending"
        if strange := {id for id in judged if _status(node, id) is not Status.SUSPECT}:
            return f"{_name(node, strange)} is not suspect, but a verdict is pending"
        if gone != reaped:
            return f"{_name(node, gone ^ reaped)} has departed but has no reap timer, or vice versa"
        return ""


def _live(node: Node, members: list[Member]) -> str:
    membership, own = node.engine.membership, node.engine.context.own_id
    statuses = {member.entry.record.id: member.status for member in members}
    live = {id for id, status in statuses.items() if status is Status.ALIVE or status is Status.SUSPECT}
    if set(membership.live_ids()) != live or membership.live_count != len(live):
        return f"the live list has {membership.live_count} members, but {len(live)} are alive or suspect"
    gone = statuses.keys() - live - {own}
    if set(membership._gone) != gone:
        return f"the departed list has {len(membership._gone)} members, but {len(gone)} have failed or left"
    failed = {id for id in gone if statuses[id] is Status.FAILED}
    if membership._failed != failed:
        return f"{len(membership._failed)} members are counted as failed, but {len(failed)} have that status"
    return ""


def _names(node: Node, members: list[Member]) -> str:
    """Compare the index with the records."""
    bearers: dict[str, list[tuple[bool, MemberId]]] = {}
    for member in members:
        record = member.entry.record
        is_evicted = member.entry.eviction is not None and bool(member.entry.accusations)
        right = (not member.is_live or member.listed_accused or is_evicted, record.id)
        if record.name in bearers:
            bearers[record.name].append(right)
        else:
            bearers[record.name] = [right]
    index = node.engine.membership.names._claimants
    for name, rights in bearers.items():
        if list(index.get(name, ())) != (rights if len(rights) == 1 else sorted(rights)):
            return f"the name index has a wrong entry for {name!r}"
    if len(index) != len(bearers):
        return f"the index has {len(index)} names, but {len(bearers)} are in use"
    return ""


def _ring(node: Node) -> str:
    """Return the first live member that will never be probed. A restarting member's timer puts it back in the ring."""
    ring, own = node.engine.prober._order._ring, node.engine.context.own_id
    for id in node.engine.membership.live_ids():
        if id not in ring and id != own and node.engine.context.timers.deadline(Timer.RESTART, id) is None:
            return f"{_name(node, {id})} is live but missing from the probe ring, so this node will never probe it"
    return ""


def _facts(node: Node) -> str:
    """Return the first fact that is counted wrongly, not found by its id, or below its owner's watermark."""
    facts, membership = node.engine.membership.facts, node.engine.membership
    count = 0
    for owner, owned in facts._owned.items():
        if membership.get(owner) is None and owned.facts:
            return f"stores facts of {owner.hex()}, which is not on the member list"
        if owned.size != sum(len(fact.raw) for fact in owned.facts.values()):
            return f"{_name(node, {owner})}'s facts are counted as {owned.size} bytes, which is not their actual size"
        for key, fact in owned.facts.items():
            if facts.find(fact_id(owner, key)) is not fact:
                return f"{_name(node, {owner})}'s fact {key!r} cannot be found by its ID"
            if key and fact.version <= owned.watermark:
                return f"{_name(node, {owner})}'s fact {key!r} is stored although it is below the watermark"
        count += len(owned.facts)
    if count != len(facts) or count != sum(map(len, facts._by_id)):
        return f"{len(facts)} facts are counted, but {count} are stored"
    own, own_facts = facts.of(node.engine.context.own_id), node.engine.facts
    standing = [fact for fact in own.values() if fact.value]
    if (own_facts._live_count, own_facts._size) != (len(standing), sum(map(size_without_digest, standing))):
        return (
            f"{own_facts._live_count} local facts ({own_facts._size} bytes) are counted, but {len(standing)} are live"
        )
    return ""


def _broadcasts(queue: BroadcastQueue) -> str:
    if not queue._sent and not queue.size:
        return ""
    sizes = {key: size for group in queue._classes for key, (_, size) in group.items()}
    if sizes.keys() != queue._sent.keys() or sum(sizes.values()) != queue.size:
        return f"{len(queue._sent)} broadcasts ({queue.size} bytes) are counted, but {len(sizes)} are queued"
    known = {key for keys in queue._by_subject.values() for key in keys}
    return "" if known == sizes.keys() else "the index of broadcasts by subject does not match the queue"


def _status(node: Node, id: MemberId) -> Status | None:
    member = node.engine.membership.get(id)
    return member.status if member is not None else None


def _name(node: Node, ids: set[MemberId]) -> str:
    id = min(ids)
    member = node.engine.membership.get(id)
    return member.record.name if member is not None else id.hex()
