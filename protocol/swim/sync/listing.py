"""What a sync compares: the lines of a list, in an order that both sides know, so that it can be cut anywhere.

Each line has a place of 18 bytes: topic, last byte of the id (the bucket of the view hash), id. A stretch of the
listing lies behind one place, and goes as far as another.
"""

from collections.abc import Iterable, Iterator, Sequence

from shoal.protocol.swim.context import Context
from shoal.protocol.wire.message import Claim, Summary, SyncKey, Topic
from shoal.protocol.wire.sync import POSITION_SIZE

TOPICS = (Topic.REVOCATION, Topic.MEMBER, Topic.FACT, Topic.WATERMARK)
"""The order of a listing: a revocation before the record it excludes, a record before its facts, and a watermark
after the facts that were written anew for it."""
START = b""
END = b"\xff" * POSITION_SIZE
MEMBERS_END = bytes((TOPICS.index(Topic.MEMBER),)) + b"\xff" * (POSITION_SIZE - 1)
"""Behind the last member, and before all facts."""


def position_of(key: SyncKey) -> bytes:
    """Return where a line stands."""
    topic, id = key
    return bytes((TOPICS.index(topic), id[-1])) + id


def iterate_summaries(context: Context, buckets: bytes, after: bytes, until: bytes) -> Iterator[Summary]:
    """List what is held in some buckets behind a place and up to another, in order of places.

    A bucket of facts is looked at when its turn comes, so that a long list is never sorted whole.
    """
    wanted = bytes(sorted(frozenset(buckets)))
    for rank, topic in enumerate(TOPICS):
        if after >= bytes((rank,)) + END[1:] or until < bytes((rank,)):
            continue
        first = after[1] if after[:1] == bytes((rank,)) else 0
        last = until[1] if until[:1] == bytes((rank,)) else 0xFF
        for part in _parts(context, topic, bytes(bucket for bucket in wanted if first <= bucket <= last)):
            for summary in part:
                position = position_of((topic, summary.id))
                if position > until:
                    return
                if position > after:
                    yield summary


def _parts(context: Context, topic: Topic, buckets: bytes) -> Iterator[Iterable[Summary]]:
    membership = context.membership
    match topic:
        case Topic.REVOCATION:
            yield sorted(membership.revocations.summaries(buckets), key=_bucket)
        case Topic.MEMBER:
            rows = sorted(membership.in_buckets(buckets), key=lambda row: row.id[-1])  # a line is made in its turn
            yield (Summary(topic, row.id, row.record.incarnation, row.mark) for row in rows)
        case _:
            for bucket in buckets:
                yield membership.facts.summaries(bucket, topic)


def _bucket(summary: Summary) -> int:
    return summary.id[-1]


def claims_about(context: Context, now: float, key: SyncKey, *, to_newcomer: bool = False) -> Sequence[Claim]:
    """Return the signed statements about one line of a listing; nothing where it is not held.

    A newcomer is sent no facts of owners that are not live: it has to know who is there, and those facts do not count.
    """
    topic, id = key
    if topic is Topic.REVOCATION:
        revocation = context.membership.revocations.get(id)
        return () if revocation is None else (Claim(revocation),)
    if topic is Topic.MEMBER:
        member = context.membership.get(id)
        return () if member is None else member.claims(now)
    fact = context.membership.facts.find(id)
    if fact is None or (to_newcomer and not context.membership.is_live(fact.owner)):
        return ()
    return (Claim(fact),)
