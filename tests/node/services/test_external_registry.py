"""A node's entries of external nodes: stored, replaced by newer ones, taken over from members that are gone."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.node.runtime.host import Host
from shoal.node.services import external_registry
from shoal.node.services.external_entries import ExternalEntries
from shoal.node.services.external_registry import TOMBSTONE_MS, ExternalRegistry
from shoal.node.storage.external import ExternalStore
from shoal.node.storage.store import Store
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, Part, make_scope
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import MemberId

NODE = ExternalKey("db1", Part.NODE)
WEB = ExternalKey("db1", Part.SERVICE, "web")
OWN, OTHER = (MemberId(bytes([number]) * 16) for number in (1, 2))
NOW_MS = 1_800_000_000_000


class RegistryHarness:
    """One node's registry; what it publishes is applied to its own catalog, as by its engine."""

    def __init__(self, data_dir: Path) -> None:
        self.store = Store.open(data_dir)
        self.live: tuple[MemberId, ...] = (OWN, OTHER)
        self.now_ms = NOW_MS
        self.start()

    def start(self) -> None:
        """Start again with the entries on the disk."""
        self.entries = ExternalEntries()
        store = ExternalStore(self.store)
        self.registry = ExternalRegistry(
            store, self.entries, self._apply_fact, lambda: self.live, OWN, unix_ms=lambda: self.now_ms
        )
        self.registry.publish_all()

    def _apply_fact(self, key: bytes, value: bytes | None, metadata: bytes) -> None:
        read = ExternalKey.decode(key)
        assert read is not None
        self.entries.put(OWN, read, None if value is None else ExternalEntry.decode(value))

    async def put_other(self, key: ExternalKey, entry: ExternalEntry | None) -> None:
        """Apply an entry of the other member, and what the registry does about it."""
        self.entries.put(OTHER, key, entry)
        await self.registry.reconcile()

    def own(self, key: ExternalKey) -> ExternalEntry | None:
        """Return the node's own entry, as it is on the disk."""
        return ExternalStore(self.store).load().get(key)


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[RegistryHarness]:
    """Return a node's registry over a real database."""
    harness = RegistryHarness(tmp_path)
    yield harness
    harness.store.close()


async def test_entry_survives_a_restart(harness: RegistryHarness) -> None:
    """After a restart an entry has its former time, so that it replaces no newer one."""
    await harness.registry.save({NODE: b"x", WEB: b"y"})
    harness.start()
    assert harness.entries.newest(NODE) == ExternalEntry(NOW_MS, b"x")
    assert harness.entries.body(WEB) == b"y"


async def test_identical_registration_is_not_rewritten(harness: RegistryHarness) -> None:
    """Clients repeat their registrations every minute."""
    await harness.registry.save({NODE: b"x"})
    harness.now_ms += 60_000
    await harness.registry.save({NODE: b"x"})
    assert harness.own(NODE) == ExternalEntry(NOW_MS, b"x")


async def test_new_entry_supersedes_one_from_a_fast_clock(harness: RegistryHarness) -> None:
    await harness.put_other(NODE, ExternalEntry(NOW_MS + 5_000, b"theirs"))
    await harness.registry.save({NODE: b"ours"})
    assert harness.entries.newest(NODE) == ExternalEntry(NOW_MS + 5_001, b"ours")


async def test_entry_that_another_member_replaced_is_dropped(harness: RegistryHarness) -> None:
    """An entry that another member has replaced is dropped from the disk too, or it would return at the next start."""
    await harness.registry.save({NODE: b"ours"})
    await harness.put_other(NODE, ExternalEntry(NOW_MS + 1, b""))
    assert harness.own(NODE) is None
    assert harness.entries.body(NODE) == b""


async def test_oldest_live_member_takes_over_orphans(harness: RegistryHarness) -> None:
    entry = ExternalEntry(NOW_MS - 7, b"theirs")
    await harness.put_other(NODE, entry)
    assert harness.own(NODE) is None
    harness.live = (OWN,)
    await harness.registry.reconcile()
    assert harness.own(NODE) == entry


async def test_member_takes_over_as_much_as_fits(harness: RegistryHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """A member takes over as many entries as fit, though a malicious one may have published any number."""
    monkeypatch.setattr(external_registry, "ENTRIES_MAX", 5)
    monkeypatch.setattr(external_registry, "TOMBSTONES_MAX", 3)
    monkeypatch.setattr(external_registry, "TAKEOVERS_PER_PASS", 4)
    await harness.registry.save({WEB: b"ours"})
    registered = [ExternalKey(f"n{number}", Part.NODE) for number in range(10)]
    ended = [ExternalKey(f"o{number}", Part.NODE) for number in range(10)]
    for key in (*registered, *ended):
        harness.entries.put(OTHER, key, ExternalEntry(NOW_MS, b"x" if key in registered else b""))
    harness.live = (OWN,)
    await harness.registry.reconcile()
    assert {*ExternalStore(harness.store).load()} == {WEB, *registered[:4]}
    for _ in range(3):
        await harness.registry.reconcile()
    assert {*ExternalStore(harness.store).load()} == {WEB, *registered[:4], *ended[:3]}


async def test_younger_or_left_member_takes_nothing_over(harness: RegistryHarness) -> None:
    """A younger member, and one that has left, take nothing over: one copy is enough."""
    await harness.put_other(NODE, ExternalEntry(NOW_MS, b"theirs"))
    for live in ((OWN, MemberId(bytes(16))), ()):
        harness.live = live
        await harness.registry.reconcile()
        assert harness.own(NODE) is None


async def test_deregistration_is_remembered_for_thirty_days(harness: RegistryHarness, monkeypatch) -> None:
    """A deregistration is kept for thirty days, as a member that was away meanwhile brings its entry back."""
    monkeypatch.setattr(Host, "uptime_s", lambda _: (harness.now_ms - NOW_MS) / 1_000)
    harness.start()
    await harness.registry.save({NODE: b"x"})
    await harness.registry.save({NODE: b""})
    harness.now_ms += TOMBSTONE_MS - 1
    await harness.registry.reconcile()
    await harness.put_other(NODE, ExternalEntry(NOW_MS, b"x"))
    assert harness.entries.body(NODE) == b""
    harness.now_ms += 10
    await harness.registry.reconcile()
    assert harness.own(NODE) is None


async def test_deregistration_survives_a_clock_that_is_ahead(harness: RegistryHarness) -> None:
    await harness.registry.save({NODE: b"x"})
    await harness.registry.save({NODE: b""})
    harness.now_ms += 2 * TOMBSTONE_MS
    for _ in range(3):
        await harness.registry.reconcile()
        harness.start()
    await harness.put_other(NODE, ExternalEntry(NOW_MS, b"x"))
    assert harness.entries.body(NODE) == b""


async def test_registry_is_bounded(harness: RegistryHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node rejects entries beyond its limit, and drops its oldest deregistrations beyond theirs."""
    monkeypatch.setattr(external_registry, "ENTRIES_MAX", 2)
    monkeypatch.setattr(external_registry, "TOMBSTONES_MAX", 2)
    keys = [ExternalKey(f"n{number}", Part.NODE) for number in range(4)]
    await harness.registry.save(dict.fromkeys(keys[:2], b"x"))
    with pytest.raises(InvalidRequest, match="the limits are 2 entries and"):
        await harness.registry.save({keys[2]: b"x"})
    assert harness.own(keys[2]) is None
    for key in keys:
        harness.now_ms += 1
        await harness.registry.save({key: b""})
        await harness.registry.save({key: b"y"})
        harness.now_ms += 1
        await harness.registry.save({key: b""})
    held = ExternalStore(harness.store).load()
    assert [*held] == keys[2:]


async def test_scoped_orphans_go_to_the_oldest_member_that_can_read_them(harness: RegistryHarness) -> None:
    oldest = MemberId(bytes(16))
    harness.registry._reads_scopes = lambda id: id != oldest
    harness.live = (oldest, OWN)
    scoped = ExternalKey("db1", Part.NODE, scope=make_scope("west"))
    entry = ExternalEntry(NOW_MS, b"theirs")
    for key in (NODE, scoped):
        await harness.put_other(key, entry)
    assert (harness.own(NODE), harness.own(scoped)) == (None, entry)
