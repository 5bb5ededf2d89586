"""Hypothesis strategies for wire messages."""

from typing import Any

from hypothesis import strategies as st

from shoal.protocol.wire.key_change import KeyStep
from shoal.protocol.wire.message import (
    Ack,
    Forgotten,
    Heartbeat,
    Join,
    JoinAnswer,
    KeyringOffer,
    KeysShown,
    Message,
    Nack,
    NoSeat,
    Padding,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    StreamMessage,
    StreamPing,
    StreamPong,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncRoot,
    SyncSummaries,
    TwinPing,
)
from shoal.protocol.wire.relay import FactAck, FactBatch, FactPiece, FactRequest
from shoal.protocol.wire.statement import Process
from shoal.protocol.wire.sync import KEY_CHANGES_MAX
from tests.protocol.wire.sample import (
    addresses,
    ages,
    authors,
    claims,
    hashes,
    ids,
    incarnations,
    numbers,
    record_claims,
    topics,
)

key_ids = st.lists(st.binary(min_size=4, max_size=4), max_size=8).map(tuple)
key_changes = st.one_of(
    st.builds(lambda who, key: who.add_key(key), authors, st.binary(min_size=32, max_size=32)),
    st.builds(lambda who, key: who.change_key(KeyStep.RETIRE, key), authors, st.binary(min_size=4, max_size=4)),
)
keyrings = st.builds(KeyringOffer, st.lists(key_changes, max_size=KEY_CHANGES_MAX).map(tuple))
FIELDS: dict[type[Message], tuple[st.SearchStrategy[Any], ...]] = {
    Ping: (numbers, st.binary(max_size=8)),
    Ack: (numbers, hashes),
    PingReq: (numbers, ids, st.integers(0, 600_000)),
    Nack: (numbers,),
    Heartbeat: (),
    Forgotten: (ids, incarnations),
    NoSeat: (ids,),
    RecordReq: (ids, incarnations),
    TwinPing: (numbers, st.builds(Process, incarnations, hashes), addresses),
    ShowKeys: (),
    Padding: (st.integers(0, 32),),
    KeysShown: (key_ids, hashes),
    FactBatch: (hashes, hashes, hashes, st.booleans()),
    FactAck: (hashes, hashes),
    FactPiece: (hashes, st.integers(0, 1), st.integers(2, 5), st.binary(max_size=32)),
    FactRequest: (hashes,),
}
"""The values of each message in datagrams."""
messages: st.SearchStrategy[Message] = st.one_of([st.builds(kind, *fields) for kind, fields in FIELDS.items()])
digests = st.binary(min_size=16, max_size=16)
places = st.binary(max_size=18)
summaries = st.builds(Summary, topics, ids, incarnations, digests)
stream_messages: st.SearchStrategy[StreamMessage] = st.one_of(
    st.builds(StreamPing, numbers),
    st.builds(StreamPong, numbers, hashes),
    st.builds(Join, record_claims),
    st.builds(JoinAnswer, record_claims, st.booleans()),
    st.builds(SyncRoot, digests, digests),
    st.builds(SyncBuckets, digests.map(lambda part: part * 256), digests),
    st.builds(SyncSummaries, st.binary(max_size=256), places, places, st.lists(summaries, max_size=5).map(tuple)),
    st.builds(
        SyncClaims,
        st.lists(claims, max_size=4).map(tuple),
        st.lists(st.tuples(topics, ids), max_size=4).map(tuple),
        st.lists(st.tuples(ids, incarnations, ages), max_size=4).map(tuple),
        st.booleans(),
    ),
    st.just(SyncEnd()),
    keyrings,
)
