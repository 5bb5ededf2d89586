"""The decoder, and a seeded fuzz test of it and of the session behind it."""

import random
import tracemalloc
from contextlib import suppress

import msgpack
import pytest

from shoal.api.serf.framing import FEED_SIZE_MAX, VALUE_SIZE_MAX, Decoder
from shoal.protocol.error import InvalidRequest, MalformedMessage
from tests.api.serf.client import connect
from tests.support.effort import examples

BODIES = {
    "auth": {"AuthKey": ""},
    "members-filtered": {"Name": "n.*", "Status": "alive", "Tags": {"rack": "r2"}},
    "join": {"Existing": ["127.0.0.1:4650"], "Replay": True},
    "force-leave": {"Node": "n2", "Prune": False},
    "tags": {"Tags": {"a": "b"}, "DeleteTags": ["rack"]},
    "event": {"Name": "deploy", "Payload": b"v2", "Coalesce": False},
    "query": {"Name": "q", "Payload": b"", "FilterNodes": ["n2"], "FilterTags": {"rack": "r"}, "Timeout": 10**9},
    "stream": {"Type": "*"},
    "respond": {"ID": 1, "Payload": [1, 2]},
    "monitor": {"LogLevel": "info"},
    "stop": {"Stop": 1},
    "get-coordinate": {"Node": "n2"},
    "install-key": {"Key": "AAAA"},
    "use-key": {"Key": "0011aabb"},
    "remove-key": {"Key": "0011aabb"},
}
ODD_VALUES = (
    None, True, -1, 2**64 - 1, 1e308, float("nan"), "", "(", "é\0", "x" * 300, b"\xff", [], [""], [300], [[]], {},
    {"": ""}, {"a": 1}, {"dc": "\n"}, msgpack.ExtType(1, b""), msgpack.Timestamp(1),
)  # fmt: skip


def decode(data, chunk_size=FEED_SIZE_MAX):
    decoder, values = Decoder(), []
    for start in range(0, len(data), chunk_size):
        decoder.feed(data[start : start + chunk_size])
        values.extend(iter(decoder.pop, None))
    return values


def outcome(data, chunk_size):
    """Return what every accessor makes of every value, or None if the bytes are malformed."""
    try:
        values = decode(data, chunk_size)
    except MalformedMessage:
        return None
    read = []
    for fields in values:
        for accessor in (fields.flag, fields.seq, fields.data, fields.text, fields.texts, fields.text_map):
            for key in ("Name", "Payload", "Tags", "Timeout", "Existing"):
                with suppress(MalformedMessage, InvalidRequest):
                    read.append(accessor(key))
    return read


@pytest.mark.parametrize("payload", [b"\xff\x00", [255, 0]])
@pytest.mark.parametrize("use_bin_type", [True, False])
def test_the_encodings_of_all_clients_are_read(payload, use_bin_type):
    body = {b"Name": b"deploy", "Payload": payload, "Timeout": 5e9, "Tags": None, "Unknown": [{}]}
    [fields, empty] = decode(msgpack.packb(body, use_bin_type=use_bin_type) + msgpack.packb(None), chunk_size=1)
    assert (fields.text("Name"), fields.data("Payload"), fields.integer("Timeout")) == ("deploy", b"\xff\0", 5 * 10**9)
    assert (fields.text_map("Tags"), fields.text("name"), empty.flag("Prune")) == ({}, "", False)


def test_the_size_limit_applies_to_each_value():
    largest = msgpack.packb({"P": bytes(VALUE_SIZE_MAX - 8)})
    assert len(largest) == VALUE_SIZE_MAX
    assert len(decode(largest * 2)) == 2
    for body in ({"P": bytes(VALUE_SIZE_MAX - 7)}, {"P": bytes(3 * VALUE_SIZE_MAX)}, {"P": [bytes(1_000)] * 2_000}):
        with pytest.raises(MalformedMessage):
            decode(msgpack.packb(body))


@pytest.mark.parametrize(
    "data",
    [
        b"\xdd\x00\x02\x00\x00" * 1_000,
        b"\x81\xa1P" + b"\xdd\x00\x02\x00\x00" * 1_000,
        b"\x81\xa1P\xdc\xff\xff" * 400,
        b"\x81\xa1P\xdc\xff\xff" + b"\x80" * 60_000,
        msgpack.packb({"P": [{}] * 60_000}),
        msgpack.packb({"P": [[]] * 60_000}),
        msgpack.packb({"P": [msgpack.ExtType(1, b"x")] * 60_000}),
    ],
    ids=["arrays", "arrays in a map", "alternating", "incomplete", "empty maps", "empty arrays", "extensions"],
)
def test_memory_is_proportional_to_the_bytes_received(data):
    tracemalloc.start()
    with suppress(MalformedMessage):
        decode(data)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 100_000 + 16 * len(data)


def test_mutated_bytes_decode_the_same_in_any_chunks_or_are_malformed():
    rng, results = random.Random(45), []
    for _ in range(examples(1_000)):
        data = bytearray(b"".join(map(msgpack.packb, rng.choices(list(BODIES.values()), k=2))))
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(data))
            data[at : at + rng.randint(0, 2)] = rng.randbytes(rng.randint(0, 3))
        results.append(outcome(data, FEED_SIZE_MAX))
        assert outcome(data, rng.randint(1, 9)) == results[-1], data
    assert None in results
    assert any(results)


@pytest.mark.slow
async def test_odd_fields_never_crash_a_session(autojump_clock, node):
    rng = random.Random(45)
    for _ in range(examples(300)):
        command, body = rng.choice(list(BODIES.items()))
        async with connect(node) as client:
            with suppress(EOFError):
                await client.call(command, {**body, rng.choice(list(body)): rng.choice(ODD_VALUES)})
    async with connect(node) as client:
        assert (await client.get("members"))["Members"]
