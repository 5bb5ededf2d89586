"""Facts as they come and go: this node's own, which it alone writes, and what follows from others'."""

from collections.abc import Callable
from itertools import chain

from shoal.protocol.budget import Budget
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.effects import FactDropped, FactMerged
from shoal.protocol.swim.facts.store import FACTS_MAX, FACTS_SIZE_MAX, FACTS_TOTAL_MAX, FactOutcome
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import (
    FACT_KEY_SIZE_MAX,
    FACT_SIZE_MAX,
    FACT_VERSION_MAX,
    WATERMARK_KEY,
    Fact,
    encode_fact,
)
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import SIGNATURE_SIZE, decode_statement

OWN_FACTS_MAX = FACTS_MAX // 2
"""Facts that may stand at once; as many places are left for tombstones and for what is published again."""
OWN_FACTS_SIZE_MAX = FACTS_SIZE_MAX // 2
VERSION_SIZE_MAX = 9
"""Bytes of a version from 2^32 on; one of a clock that begins in 1970 takes fewer."""
TOMBSTONES_MIN = 64
"""Tombstones that are not worth publishing the rest again."""
WATERMARK_INTERVALS = 30
"""Probe intervals between publishing what stands again and the watermark: it is small, and would else arrive first."""
REPUBLISHED_AT_ONCE = 128
"""Facts that one turn signs and publishes again, some 20 ms."""
REPUBLISH_PAUSE = 0.05
"""Probe intervals between two such turns: all that a node may publish takes little more than three."""
FACTS_BURST = 2_048
FACTS_PERIOD = 0.0625
"""News of one owner's taken from gossip at once, and the probe intervals between two after that; a sync brings the
rest."""
SYNCED_BURST = 2 * FACTS_MAX
SYNCED_PERIOD = FACTS_PERIOD / 4
"""The same for syncs: all facts that an owner may have, twice; a later sync brings the rest."""
WATERMARKS_BURST = 8
WATERMARKS_PERIOD = WATERMARK_INTERVALS / 4
"""The same for watermarks, from whichever source: for each one all facts of its owner are looked at."""


class FactPublisher:
    """Owned by one Engine; `now` in seconds of its clock, `unix_ms` by the wall."""

    def __init__(self, context: Context, gossip: Gossiper, local: OwnRecord, sign: Sign) -> None:
        self._context = context
        self._gossip = gossip
        self._local = local
        self._sign = sign
        self.push: Callable[[float, Fact], None]
        """Receives each new fact (`FactPush.record_fact`). `Components` sets it, because syncs depend on this class."""
        self._version = local.incarnation
        """The largest that this node has used, or met as its own; incarnations begin at the unix time in ms, too."""
        self._standing = 0
        self._size = 0
        """How many facts of this node's stand, and their bytes."""
        self._below = 0
        """Where the watermark is to be drawn, once its timer is due."""
        self._stale_keys: list[bytes] = []
        """What is still to be published again before that, the first key last."""
        interval_s = context.settings.probe_interval_s
        self._gossiped = Budget(interval_s * FACTS_PERIOD, FACTS_BURST)
        self._synced = Budget(interval_s * SYNCED_PERIOD, SYNCED_BURST)
        self._watermarks = Budget(interval_s * WATERMARKS_PERIOD, WATERMARKS_BURST)
        self._ending = 0
        """Others' facts that the message under way has ended by watermarks."""
        self._looked_at = 0
        """Others' facts that it has compared with watermarks."""

    # --- this node's own ------------------------------------------------------------------------

    def put(self, now: float, unix_ms: int, key: bytes, value: bytes | None, metadata: bytes = b"") -> None:
        """Publish a value under a key, or that nothing stands there; the same value again publishes nothing.

        Raises:
            InvalidRequest: no key or value, or out of bounds; nothing changed.
        """
        if value is None:
            self.remove(now, unix_ms, key)
            return
        if not 1 <= len(key) <= FACT_KEY_SIZE_MAX or not value:
            raise InvalidRequest(f"a fact has a key of 1 to {FACT_KEY_SIZE_MAX} bytes, and a value")
        held = self._context.membership.facts.get(self._context.own_id, key)
        if held is not None and (held.value, held.metadata) == (value, metadata):
            return
        stands = held is not None and bool(held.value)
        fact = self._compose(unix_ms, key, value, metadata)
        grown = len(fact.raw) - (len(held.raw) if held is not None and stands else 0)
        if (not stands and self._standing >= OWN_FACTS_MAX) or self._size + grown > OWN_FACTS_SIZE_MAX:
            raise InvalidRequest(
                f"this node publishes {self._standing} facts of {self._size} bytes; allowed are {OWN_FACTS_MAX} "
                f"of {OWN_FACTS_SIZE_MAX} bytes"
            )
        if self._is_crowded(fact):
            self._compact(now, unix_ms)
            self._republish(now, unix_ms, len(self._stale_keys))
            self.handle_timer(now)
            fact = self._compose(unix_ms, key, value, metadata)
        self._publish(now, fact)

    def _is_crowded(self, fact: Fact) -> bool:
        """Return whether tombstones leave no room: others would drop the oldest of this node's facts."""
        own = self._context.membership.facts.of(self._context.own_id)
        if len(own) < FACTS_MAX // 2 and self._size < OWN_FACTS_SIZE_MAX // 2:
            return False
        size = sum(len(held.raw) for held in own.values())
        return len(own) + 1 >= FACTS_MAX or size + len(fact.raw) > FACTS_SIZE_MAX

    def remove(self, now: float, unix_ms: int, key: bytes) -> bool:
        """Publish that nothing stands under a key any more; return False if nothing did."""
        held = self._context.membership.facts.get(self._context.own_id, key)
        if held is None or not held.value or key == WATERMARK_KEY:
            return False
        self._publish(now, self._compose(unix_ms, key, b""))
        self._compact_if_worth(now, unix_ms)
        return True

    def _compact_if_worth(self, now: float, unix_ms: int) -> None:
        own = self._context.membership.facts.of(self._context.own_id)
        if len(own) - self._standing > max(TOMBSTONES_MIN, self._standing):
            self._compact(now, unix_ms)

    def _compact(self, now: float, unix_ms: int) -> None:
        """Publish all that stands again; a while later the watermark drops the older versions on every member."""
        if self._context.timers.deadline(Timer.WATERMARK) is not None:
            return
        self._below = self._version
        own = self._context.membership.facts.of(self._context.own_id)
        self._stale_keys = [fact.key for fact in reversed(tuple(own.values())) if fact.value]
        self._republish(now, unix_ms, REPUBLISHED_AT_ONCE)

    def _republish(self, now: float, unix_ms: int, count: int) -> None:
        """Publish so many more again, and arm the timer: for the next ones, or for the watermark."""
        context = self._context
        for _ in range(min(count, len(self._stale_keys))):
            fact = context.membership.facts.get(context.own_id, self._stale_keys.pop())
            if fact is not None and fact.value and fact.version <= self._below:
                self._publish(now, self._compose(unix_ms, fact.key, fact.value, fact.metadata))
        intervals = REPUBLISH_PAUSE if self._stale_keys else WATERMARK_INTERVALS
        context.timers.arm(now + intervals * context.settings.probe_interval_s, Timer.WATERMARK)

    def handle_timer(self, now: float) -> None:
        """Publish the next facts again; when all are, draw the watermark."""
        if self._stale_keys:
            self._republish(now, 0, REPUBLISHED_AT_ONCE)
            return
        self._context.timers.disarm(Timer.WATERMARK)
        self._publish(now, self._sign_fact(WATERMARK_KEY, self._below, b""))

    def _compose(self, unix_ms: int, key: bytes, value: bytes, metadata: bytes = b"") -> Fact:
        return self._sign_fact(key, min(max(unix_ms, self._version + 1), FACT_VERSION_MAX), value, metadata)

    def _sign_fact(self, key: bytes, version: int, value: bytes, metadata: bytes = b"") -> Fact:
        body = encode_fact(self._context.own_id, key, version, value, metadata)
        size = (
            SIGNATURE_SIZE + len(body) + VERSION_SIZE_MAX - len(pack(version))
        )  # it may have to be published again, above
        fact = decode_statement(self._sign(body) + body) if size <= FACT_SIZE_MAX else None
        if not isinstance(fact, Fact):
            raise InvalidRequest(f"a fact of {size} bytes, at most {FACT_SIZE_MAX}")
        return fact

    def _publish(self, now: float, fact: Fact) -> None:
        facts = self._context.membership.facts
        held = facts.get(fact.owner, fact.key)
        self._version = max(self._version, fact.version)
        if self._merge(now, fact) is not FactOutcome.NEWS:
            return
        for said, sign in ((held, -1), (fact, 1)):
            if said is not None and said.value:
                self._standing += sign
                self._size += sign * len(said.raw)
        self._spread(now, fact)

    def _spread(self, now: float, fact: Fact) -> None:
        self._context.emit(FactMerged(fact.owner, fact))
        self._gossip.broadcast_fact(now, fact)
        self.push(now, fact)

    def _merge(self, now: float, fact: Fact) -> FactOutcome:
        """Merge a fact, and emit which others were dropped for it."""
        facts = self._context.membership.facts
        outcome = facts.merge(fact, lambda id: self._context.member_s(now, id) or 0.0)
        for dropped in facts.take_dropped():
            self._context.emit(FactDropped(dropped))
        return outcome

    # --- others' --------------------------------------------------------------------------------

    def allows_gossiped(self, now: float, fact: Fact) -> bool:
        """Spend on news of an owner's that gossip brings; what is held already costs nothing."""
        return self._spend(now, fact, self._gossiped)

    def allows_synced(self, now: float, fact: Fact) -> bool:
        """Spend on news of an owner's that a sync brings."""
        return self._spend(now, fact, self._synced)

    def _spend(self, now: float, fact: Fact, budget: Budget) -> bool:
        facts = self._context.membership.facts
        held = facts.get(fact.owner, fact.key)
        if (held is not None and held.raw == fact.raw) or facts.beats(fact) is not None:
            return True
        if self._context.membership.get(fact.owner) is None:  # it is not taken
            return True
        if fact.key != WATERMARK_KEY:
            return budget.take(now, fact.owner)
        return self._watermarks.take(now, fact.owner) and self._allows_watermark(fact)  # to count is what costs

    def begin_message(self) -> None:
        """Note that what is asked to be afforded from here on comes in another message."""
        self._ending = self._looked_at = 0

    def _allows_watermark(self, watermark: Fact) -> bool:
        """Return whether a watermark may end its owner's facts: one message ends as many as one owner may have.

        Four owners can have published all that a node holds, which took a third of a second to drop. A sync brings the
        others again. Watermarks that end nothing cost, too: one message looks at as many facts as all may have.
        """
        facts = self._context.membership.facts
        held, beside = facts.of(watermark.owner), facts.overflow.of(watermark.owner)
        self._looked_at += len(held) + len(beside)
        if self._looked_at > FACTS_TOTAL_MAX:
            return False
        count = sum(fact.version <= watermark.version for fact in chain(held.values(), beside.values()))
        if self._ending and self._ending + count > FACTS_MAX:
            return False
        self._ending += count
        return True

    def merge(self, now: float, fact: Fact) -> Claim | None:
        """Merge a verified fact; return what beats it, where it is stale."""
        context = self._context
        if fact.owner == context.own_id:
            return self._answer_own(now, fact)
        if context.membership.get(fact.owner) is None:
            return None
        outcome = self._merge(now, fact)
        if outcome is FactOutcome.NEWS:
            self._spread(now, fact)
        elif outcome is FactOutcome.STALE:
            better = context.membership.facts.beats(fact)
            return None if better is None else Claim(better)
        elif outcome is FactOutcome.REFUSED:
            context.counters.claims_refused += 1
        return None

    def _answer_own(self, now: float, fact: Fact) -> Claim | None:
        """Answer a fact of this node's own that others hold: an earlier start's, or a disk's that was lost.

        What this node does not publish any more gets a tombstone; what it publishes otherwise is published again,
        above.
        """
        facts = self._context.membership.facts
        held = facts.get(fact.owner, fact.key)
        if held is not None and held.raw == fact.raw:
            return None
        better = facts.beats(fact)
        if better is not None:
            return Claim(better)
        self._version = max(self._version, fact.version)
        if fact.key == WATERMARK_KEY:
            for old in [old for old in facts.of(fact.owner).values() if old.value and old.version <= fact.version]:
                self._publish(now, self._compose(0, old.key, old.value, old.metadata))
            self._publish(now, fact)
        elif held is not None and held.value:
            self._publish(now, self._compose(0, held.key, held.value, held.metadata))
        else:
            self._publish(now, self._compose(0, fact.key, b"") if fact.value else fact)
            self._compact_if_worth(now, 0)
        return None

    def drop(self, owner: MemberId) -> None:
        """Publish that a member is gone with all its facts."""
        facts = self._context.membership.facts
        if facts.of(owner) or facts.overflow.of(owner):
            self._context.emit(FactMerged(owner, None))
