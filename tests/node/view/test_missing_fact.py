"""The fact that names missing members, and the gaps that it is compared with."""

import msgspec
import pytest

from shoal.node.clock import unix_ms
from shoal.node.storage.members import ClockReading
from shoal.node.view.gaps import GAPS_MAX, Gap, Gaps
from shoal.node.view.missing_fact import IDS_MAX, Missing
from shoal.protocol.ulid import compose_ulid


def created_at(at_ms):
    return compose_ulid(at_ms, bytes(10))


@pytest.mark.parametrize("count", [1, IDS_MAX, IDS_MAX + 1, 10_000])
@pytest.mark.parametrize("is_unsure", [False, True])
def test_bounded_value_names_every_missing_member(count, is_unsure):
    ids = [created_at(1_000 + 10 * number) for number in range(count)]
    value = Missing.of(ids, is_unsure=is_unsure).encode()
    missing = Missing.decode(value)
    assert len(value) <= 1 + 16 * IDS_MAX
    assert missing.is_unsure is is_unsure
    assert all(map(missing.names, ids))
    assert not missing.names(created_at(999))
    assert missing.overlaps(Gap(0, 1_000))
    assert not missing.overlaps(Gap(0, 999))
    assert not missing.overlaps(Gap(1_000 + 10 * count, 10**9))


def test_node_that_misses_nobody_has_no_value():
    assert Missing.of([], is_unsure=False).encode() is None
    assert Missing.decode(b"") == Missing()


@pytest.mark.parametrize("value", [b"\x00short", b"\x02", bytes(1 + 16 * (IDS_MAX + 1))])
def test_malformed_value_makes_nobody_a_witness(value):
    assert Missing.decode(value) == Missing(is_unsure=True)


def test_crash_loop_keeps_the_first_gap():
    gaps = Gaps(reap_after_s=3_600)
    gaps.start_over()
    for _ in range(3 * GAPS_MAX):
        gaps.restore(list(gaps), unix_ms())
    begins = [gap.begin_ms for gap in gaps]
    assert (len(begins), begins[0]) == (GAPS_MAX, 0)


def test_stored_clock_is_compatible_with_releases_without_gaps():
    older = msgspec.defstruct("Older", [("at", float), ("unix_time", float), ("boot_id", str), ("uptime_s", float)])
    read = msgspec.msgpack.decode(msgspec.msgpack.encode(ClockReading.take(1.0, [Gap(0, 5)])), type=older)
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(read), type=ClockReading).gaps is None
