"""Which entry of an external node counts where several members hold one."""

from itertools import permutations

from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.external_entries import ExternalEntries
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, Part
from shoal.protocol.ulid import MemberId

KEY = ExternalKey("db1", Part.NODE)
A, B, C = (MemberId(bytes([number]) * 16) for number in (1, 2, 3))

_entries = st.builds(ExternalEntry, st.integers(0, 3), st.sampled_from((b"", b"x", b"y")))


@given(st.lists(_entries, min_size=3, max_size=3))
def test_result_is_independent_of_arrival_order(entries: list[ExternalEntry]) -> None:
    bodies = set()
    for order in permutations(zip((A, B, C), entries, strict=True)):
        held = ExternalEntries()
        for owner, entry in order:
            held.put(owner, KEY, entry)
        bodies.add(held.body(KEY))
    assert len(bodies) == 1
    assert bodies <= {entry.body for entry in entries if entry.written_at == max(one.written_at for one in entries)}


def test_put_returns_whether_the_shown_entry_changed() -> None:
    """An older entry, and a second equal one, change nothing that is shown."""
    held = ExternalEntries()
    assert held.put(A, KEY, ExternalEntry(5, b"x"))
    assert not held.put(B, KEY, ExternalEntry(4, b"old"))
    assert not held.put(C, KEY, ExternalEntry(5, b"x"))
    assert {*held.holders(KEY)} == {A, C}
    assert held.put(B, KEY, ExternalEntry(6, b""))
    assert (held.nodes_named("DB1"), held.registered_keys(KEY)) == ({}, [])


def test_dropped_entries_are_freed() -> None:
    held = ExternalEntries()
    held.put(A, KEY, ExternalEntry(5, b"x"))
    held.put(A, KEY, None)
    assert not held
    assert (held._entries, held._nodes, [*held.keys_of(A)]) == ({}, {}, [])
