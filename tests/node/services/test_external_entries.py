"""Which entry of an external node counts where several members publish one."""

from itertools import permutations

from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.external.entries import ExternalEntries
from shoal.node.services.external.horizons import Horizons
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, Part, make_scope
from shoal.protocol.catalog.horizon import locate, make_shards
from shoal.protocol.catalog.manifest import Manifest
from shoal.protocol.ulid import MemberId

KEY = ExternalKey("db1", Part.NODE)
A, B, C = (MemberId(bytes([number]) * 16) for number in (1, 2, 3))

_entries = st.builds(ExternalEntry, st.integers(0, 3), st.sampled_from((b"", b"x", b"y")))


@given(st.lists(_entries, min_size=3, max_size=3))
def test_result_is_independent_of_arrival_order(entries):
    bodies = set()
    for order in permutations(zip((A, B, C), entries, strict=True)):
        held = ExternalEntries(Horizons())
        for owner, entry in order:
            held.put(owner, KEY, entry)
        bodies.add(held.body(KEY))
    assert len(bodies) == 1
    assert bodies <= {entry.body for entry in entries if entry.written_at == max(one.written_at for one in entries)}


def test_only_a_new_body_is_listed():
    """An older entry, and a second equal one, change nothing that is shown."""
    listed = []
    held = ExternalEntries(Horizons(), listed.append)
    held.put(A, KEY, ExternalEntry(5, b"x"))
    held.put(B, KEY, ExternalEntry(4, b"old"))
    held.put(C, KEY, ExternalEntry(5, b"x"))
    assert (listed, held.holders(KEY)) == ([KEY], [A, C])
    held.put(B, KEY, ExternalEntry(6, b""))
    assert (listed, held.nodes_named("DB1"), held.registered_keys(KEY)) == ([KEY, KEY], {}, [])


def test_entry_stays_when_its_copies_go():
    held = ExternalEntries(Horizons())
    held.put(A, KEY, ExternalEntry(5, b"x"))
    held.put(A, KEY, None)
    assert (held.body(KEY), held.copies(KEY), held.owners()) == (b"x", {}, [])
    held.discard(KEY)
    assert (len(held), held.registered_count, held.registered_size, held._nodes) == (0, 0, 0, {})


def test_horizon_voids_only_the_earlier_entries_of_its_scope_that_it_does_not_list():
    horizons = Horizons()
    east, west = make_scope("east"), make_scope("west")
    for key, shard in make_shards(east, 10, [locate(KEY, ExternalEntry(1, b"x", east))]).items():
        horizons.put_fact(A, key, shard.encode())
    held = ExternalEntries(horizons)
    assert not held.merge(ExternalKey("db2", Part.NODE), ExternalEntry(10, b"x", east))
    assert not held.merge(ExternalKey("db2", Part.NODE, scope=east), ExternalEntry(10, b"x"))
    assert held.merge(KEY, ExternalEntry(1, b"x", east))
    assert held.merge(ExternalKey("db2", Part.NODE, scope=west), ExternalEntry(1, b"x"))
    assert held.merge(ExternalKey("db3", Part.NODE), ExternalEntry(1, b"x", west))
    assert held.merge(ExternalKey("db2", Part.NODE), ExternalEntry(11, b"x", east))


def test_horizon_from_the_far_future_is_ignored():
    horizons = Horizons()
    for key, shard in make_shards(b"", 2**60, []).items():
        horizons.put_fact(A, key, shard.encode())
    assert horizons.until_ms(b"") == -1


def test_service_without_its_checks_is_neither_vouched_for_nor_stored():
    service, check = ExternalKey("db1", Part.SERVICE, "db"), ExternalKey("db1", Part.CHECK, "up")
    failing = ExternalEntry(1, Check("up", "up", CheckStatus.CRITICAL, service_id="db").encode())
    writer, held, saved = ExternalEntries(Horizons()), ExternalEntries(Horizons()), []
    held.save = lambda key, *_, **__: saved.append(key)
    writer.merge(check, failing)
    writer.merge(service, ExternalEntry(1, b"x"))
    manifest = Manifest.decode(writer.metadata(service))
    held.put(A, service, ExternalEntry(1, b"x"), manifest)
    held.put(A, service, None)
    assert (held.manifests(service), held.metadata(service), saved) == ((manifest,), manifest.encode(), [])
    held.put(B, check, failing)
    assert saved == [check.encode(), service.encode()]
