"""Muted senders: each until its end, and a bounded number."""

from shoal.protocol.security.datagram import MUTED_MAX, Muted
from shoal.protocol.ulid import MemberId


def test_mute_lasts_until_it_expires() -> None:
    """A mute lasts until its end; a shorter one does not shorten it."""
    muted, id = Muted(), MemberId(b"m" * 16)
    muted.add(id, 60.0)
    muted.add(id, 30.0)
    assert muted.covers(59.9, id)
    assert not muted.covers(60.0, id)
    assert len(muted) == 0


def test_full_mute_set_drops_the_earliest_expiry() -> None:
    muted = Muted()
    ids = [MemberId(number.to_bytes(16, "big")) for number in range(MUTED_MAX + 1)]
    for number, id in enumerate(ids):
        muted.add(id, 100.0 + number)
    assert len(muted) == MUTED_MAX
    assert not muted.covers(0.0, ids[0])
    assert muted.covers(0.0, ids[1])
