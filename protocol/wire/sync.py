"""The codec and size limits for the messages of a push-pull sync."""

from collections.abc import Callable
from typing import Any, assert_never

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire import kinds
from shoal.protocol.wire.claim import AGE_S_MAX, OpenStatement, encode_claim, read_claim
from shoal.protocol.wire.field import (
    expect_array,
    expect_blob,
    expect_bool,
    expect_bytes,
    expect_fields,
    expect_id,
    expect_incarnation,
    expect_int,
)
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.message import (
    KeyringOffer,
    StreamMessage,
    Summary,
    SyncClaims,
    SyncKey,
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

_TOPICS = {topic.value: topic for topic in Topic}
_TOPIC_MAX = max(_TOPICS)


def sync_fields(message: SyncSummaries | SyncClaims | KeyringOffer) -> tuple[object, ...]:
    """Return the msgpack array for a sync message."""
    match message:
        case SyncSummaries(buckets, after, until, summaries):
            flat = [(s.topic, s.id, s.version, s.mark) for s in summaries]
            return (kinds.SYNC_SUMMARIES, buckets, after, until, flat)
        case SyncClaims(claims, wanted, forgotten, last):
            return (kinds.SYNC_CLAIMS, [encode_claim(c) for c in claims], wanted, forgotten, last)
        case KeyringOffer(changes):
            return (kinds.KEYRING_OFFER, [change.raw for change in changes])
    assert_never(message)


def _read_sync_summaries(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, buckets, after, until, flat = expect_fields(item, "sync summaries", 5)
    summaries = []
    for entry in expect_array(flat, "summaries", SUMMARIES_MAX):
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
    raws = list(map(_raw, expect_array(raw_claims, "claims", CLAIMS_MAX)))
    if sum(map(len, raws)) > CLAIMS_SIZE_MAX:
        raise MalformedMessage(f"claims exceed {CLAIMS_SIZE_MAX} bytes")
    expect_array(wanted, "wanted", WANTED_MAX)
    expect_array(forgotten, "forgotten", WANTED_MAX)
    # records first: accusations can be checked only with the keys of their authors
    order = sorted(range(len(raws)), key=lambda index: not raws[index].startswith(bytes([KIND_RECORD]), SIGNATURE_SIZE))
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


def _read_keyring_offer(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, raw_changes = expect_fields(item, "keyring offer", 2)
    expect_array(raw_changes, "key changes", KEY_CHANGES_MAX)
    changes = [open_statement(expect_blob(raw, "statement", CLAIM_SIZE_MAX)) for raw in raw_changes]
    if not all(change is None or isinstance(change, KeyChange) for change in changes):
        raise MalformedMessage("keyring offer contains a statement that is not a key change")
    return KeyringOffer(tuple(change for change in changes if isinstance(change, KeyChange)))


SYNC_READERS: dict[int, Callable[[tuple[Any, ...], OpenStatement], StreamMessage]] = {
    kinds.SYNC_SUMMARIES: _read_sync_summaries,
    kinds.SYNC_CLAIMS: _read_sync_claims,
    kinds.KEYRING_OFFER: _read_keyring_offer,
}


def _raw(item: Any) -> bytes:
    """Return the statement in an item, or nothing for an invalid item, which is rejected later."""
    raw = item[0] if type(item) is tuple and item else item
    return raw if type(raw) is bytes else b""


def _topic(value: Any) -> Topic:
    return _TOPICS[expect_int(value, "topic", _TOPIC_MAX)]


def _sync_key(value: Any) -> SyncKey:
    topic, id_ = expect_fields(value, "wanted", 2)
    return _topic(topic), expect_id(id_)
