"""The codec and size limits for the messages of a push-pull sync."""

from collections.abc import Callable
from typing import Any, assert_never

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.claim import AGE_S_MAX, OpenStatement, encode_claim, read_claim
from shoal.protocol.wire.field import (
    expect_blob,
    expect_bool,
    expect_bytes,
    expect_fields,
    expect_id,
    expect_incarnation,
    expect_int,
)
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.kinds import (
    KEYRING_OFFER,
    SYNC_BUCKETS,
    SYNC_CLAIMS,
    SYNC_END,
    SYNC_ROOT,
    SYNC_SUMMARIES,
)
from shoal.protocol.wire.message import (
    KeyringOffer,
    StreamMessage,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncKey,
    SyncMessage,
    SyncRoot,
    SyncSummaries,
    Topic,
)
from shoal.protocol.wire.statement import (
    CLAIM_SIZE_MAX,
    KIND_RECORD,
    SIGNATURE_SIZE,
)

KEY_CHANGES_MAX = 32
"""Changes per `KeyringOffer`: an ADD and a USE for 8 keys, and 16 retirements."""
SUMMARIES_MAX = 1_200
"""Summaries per `SyncSummaries`. At 47 bytes each, they fit in one stream message."""
CLAIMS_MAX = 512
"""Claims in one SyncClaims."""
CLAIMS_SIZE_MAX = 16_000
"""Bytes of claims per `SyncClaims`: about 60 records, which take about 10 ms to verify."""
WANTED_MAX = SUMMARIES_MAX
"""Entries requested or reported as reaped in response to one page of summaries."""
POSITION_SIZE = 18
"""A position in a listing: the topic, the last byte of the ID, and the ID."""
DIGEST_SIZE = 16
"""The size of view, bucket and keyring digests, and of fingerprints."""
BUCKETS_SIZE = 4_096
BUCKET_COUNT = 256


def sync_fields(message: SyncMessage) -> tuple[object, ...]:
    """Return the msgpack array for a sync message."""
    match message:
        case SyncRoot(view_digest, keyring_digest):
            return (SYNC_ROOT, view_digest, keyring_digest)
        case SyncBuckets(digests, keyring_digest):
            return (SYNC_BUCKETS, digests, keyring_digest)
        case SyncSummaries(buckets, after, until, summaries):
            flat = [(s.topic, s.id, s.version, s.mark) for s in summaries]
            return (SYNC_SUMMARIES, buckets, after, until, flat)
        case SyncClaims(claims, wanted, forgotten, last):
            return (SYNC_CLAIMS, [encode_claim(c) for c in claims], wanted, forgotten, last)
        case SyncEnd():
            return (SYNC_END,)
        case KeyringOffer(changes):
            return (KEYRING_OFFER, [change.raw for change in changes])
    assert_never(message)


def _read_sync_root(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, view, keyring = expect_fields(item, "sync root", 3)
    return SyncRoot(
        expect_bytes(view, "view digest", DIGEST_SIZE), expect_bytes(keyring, "keyring digest", DIGEST_SIZE)
    )


def _read_sync_buckets(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, digests, keyring = expect_fields(item, "sync buckets", 3)
    return SyncBuckets(
        expect_bytes(digests, "bucket digests", BUCKETS_SIZE), expect_bytes(keyring, "keyring digest", DIGEST_SIZE)
    )


def _read_sync_summaries(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, buckets, after, until, flat = expect_fields(item, "sync summaries", 5)
    if type(flat) is not tuple or len(flat) > SUMMARIES_MAX:
        raise MalformedMessage(f"summaries must be an array of at most {SUMMARIES_MAX} items")
    summaries = []
    for entry in flat:
        topic, id_, version, mark = expect_fields(entry, "summary", 4)
        summaries.append(
            Summary(_topic(topic), expect_id(id_), expect_incarnation(version), expect_bytes(mark, "mark", DIGEST_SIZE))
        )
    return SyncSummaries(
        expect_blob(buckets, "buckets", BUCKET_COUNT),
        expect_blob(after, "position", POSITION_SIZE),
        expect_blob(until, "position", POSITION_SIZE),
        tuple(summaries),
    )


def _read_sync_claims(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, raw_claims, wanted, forgotten, last = expect_fields(item, "sync claims", 5)
    if type(raw_claims) is not tuple or len(raw_claims) > CLAIMS_MAX:
        raise MalformedMessage(f"claims must be an array of at most {CLAIMS_MAX} items")
    if sum(map(_raw_size, raw_claims)) > CLAIMS_SIZE_MAX:
        raise MalformedMessage(f"claims exceed {CLAIMS_SIZE_MAX} bytes")
    for name, value in (("wanted", wanted), ("forgotten", forgotten)):
        if type(value) is not tuple or len(value) > WANTED_MAX:
            raise MalformedMessage(f"{name} must be an array of at most {WANTED_MAX} items")
    # records first: accusations can be checked only with the keys of their authors
    order = sorted(range(len(raw_claims)), key=lambda index: not _is_record(raw_claims[index]))
    claims = {index: read_claim(raw_claims[index], open_statement) for index in order}
    gone = []
    for entry in forgotten:
        id_, incarnation, age = expect_fields(entry, "forgotten", 3)
        gone.append((expect_id(id_), expect_incarnation(incarnation), expect_int(age, "age", AGE_S_MAX)))
    return SyncClaims(
        tuple(claim for _, claim in sorted(claims.items()) if claim is not None),
        tuple(_sync_key(value) for value in wanted),
        tuple(gone),
        expect_bool(last, "last"),
    )


def _read_sync_end(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    expect_fields(item, "sync end", 1)
    return SyncEnd()


def _read_keyring_offer(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, raw_changes = expect_fields(item, "keyring offer", 2)
    if type(raw_changes) is not tuple or len(raw_changes) > KEY_CHANGES_MAX:
        raise MalformedMessage(f"key changes must be an array of at most {KEY_CHANGES_MAX} items")
    changes = [open_statement(expect_blob(raw, "statement", CLAIM_SIZE_MAX)) for raw in raw_changes]
    if not all(change is None or isinstance(change, KeyChange) for change in changes):
        raise MalformedMessage("keyring offer contains a statement that is not a key change")
    return KeyringOffer(tuple(change for change in changes if isinstance(change, KeyChange)))


SYNC_READERS: dict[int, Callable[[tuple[Any, ...], OpenStatement], StreamMessage]] = {
    SYNC_ROOT: _read_sync_root,
    SYNC_BUCKETS: _read_sync_buckets,
    SYNC_SUMMARIES: _read_sync_summaries,
    SYNC_CLAIMS: _read_sync_claims,
    SYNC_END: _read_sync_end,
    KEYRING_OFFER: _read_keyring_offer,
}


def _raw_size(item: Any) -> int:
    """Return the size of the statement in an item, or 0 for an invalid item, which is rejected later."""
    raw = item[0] if type(item) is tuple and item else item
    return len(raw) if type(raw) is bytes else 0


def _is_record(item: Any) -> bool:
    raw = item[0] if type(item) is tuple and item else item
    return type(raw) is bytes and raw[SIGNATURE_SIZE : SIGNATURE_SIZE + 1] == bytes((KIND_RECORD,))


def _topic(value: Any) -> Topic:
    return Topic(expect_int(value, "topic", max(Topic)))


def _sync_key(value: Any) -> SyncKey:
    topic, id_ = expect_fields(value, "wanted", 2)
    return _topic(topic), expect_id(id_)
