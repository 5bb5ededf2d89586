"""The license in force: file and stored renewal, reloads, and warnings."""

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import pytest
import trio
import trio.testing

from shoal.node.cluster.license import ClusterLicense, open_licensing
from shoal.node.config.config import Config
from shoal.node.process.repeat_limit import REPEATS
from shoal.node.storage.error import StoreError
from shoal.node.storage.store import Store
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.license import License
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from tests.support.licenses import (
    DAY_S,
    EXPIRY_MS,
    EXPIRY_S,
    HOUR_S,
    ISSUER,
    cluster_license_of,
    make_license,
)
from tests.support.saving import save_meta

STRANGER = SigningKey.generate(lambda size: b"\2" * size)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    """Return an open store."""
    with Store.open(tmp_path / "data") as store:
        yield store


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Return the path of a license file that holds the first license."""
    path = tmp_path / "license.json"
    path.write_text(make_license().text)
    return path


def config_with(tmp_path: Path, **settings: Any) -> Config:
    """Return a node's configuration with a license file."""
    return Config.local(name="n1", data_dir=tmp_path / "data", **settings)


# --- at the start -----------------------------------------------------------------------------------


def test_open_license_has_no_limit_or_warning(tmp_path: Path, store: Store) -> None:
    licensing = open_licensing(config_with(tmp_path), store)
    assert licensing.current is None
    assert not licensing.has_expired(9e9)
    assert licensing.warnings(9e9, 1_000) == ()


def test_license_issuer_is_checked_only_if_issuers_are_configured(tmp_path: Path, store: Store, file: Path) -> None:
    trusted = [format_public_key(STRANGER.public_key), format_public_key(ISSUER.public_key)]
    assert open_licensing(config_with(tmp_path, license=file, license_issuers=trusted), store).current == make_license()
    assert open_licensing(config_with(tmp_path, license=file), store).current == make_license()


@pytest.mark.parametrize(
    ("content", "sentence"),
    [
        (None, r"license.json cannot be read: No such file"),
        (b"", "license.json cannot be used: the license is not JSON"),
        (b"\xff\xfe", "license.json is not a license: it is not valid UTF-8"),
        (b"\x80", "license.json is not a license: it is not valid UTF-8"),
        (make_license(key=STRANGER).text.encode(), "license.json cannot be used: .* not one of the trusted"),
        (make_license().text.replace("A", "B", 1).encode(), "license.json cannot be used: "),
        (make_license().text.encode() + b" " * 9_000, "the limit is 8192"),
    ],
)
def test_invalid_license_file_is_named_in_the_error(
    tmp_path: Path, store: Store, file: Path, content: bytes | None, sentence: str
) -> None:
    if content is None:
        file.unlink()
    else:
        file.write_bytes(content)
    config = config_with(tmp_path, license=file, license_issuers=[format_public_key(ISSUER.public_key)])
    with pytest.raises(InvalidRequest, match=sentence) as refused:
        open_licensing(config, store)
    assert str(refused.value).isprintable()


async def test_license_uses_the_later_of_file_and_renewal(tmp_path: Path, store: Store, file: Path) -> None:
    """An applied renewal survives a restart, and a newer file overrides it."""
    config = config_with(tmp_path, license=file)
    await open_licensing(config, store).apply(make_license(2, max_nodes=9).text)
    assert open_licensing(config, store).current == make_license(2, max_nodes=9)
    file.write_text(make_license(3, max_nodes=7).text)
    assert open_licensing(config, store).current == make_license(3, max_nodes=7)


async def test_license_ignores_a_renewal_of_another_license(tmp_path: Path, store: Store, file: Path) -> None:
    await open_licensing(config_with(tmp_path, license=file), store).apply(make_license(2).text)
    assert open_licensing(config_with(tmp_path), store).current is None
    for other in (make_license(license_id="beta"), make_license(key=STRANGER)):
        file.write_text(other.text)
        assert open_licensing(config_with(tmp_path, license=file), store).current == other


@pytest.mark.parametrize("stored", ["", "{}", make_license().text[:-9]])
async def test_license_rejects_a_damaged_stored_renewal(tmp_path: Path, store: Store, file: Path, stored: str) -> None:
    await store.wait_saved(store.put_license(stored))
    with pytest.raises(StoreError, match=r"state.db is damaged \(invalid stored license: "):
        open_licensing(config_with(tmp_path, license=file), store)


async def test_stored_renewal_must_be_a_string(tmp_path: Path, store: Store, file: Path) -> None:
    for value in (7, b"\xff"):
        await save_meta(store, {"license": value})
        with pytest.raises(StoreError, match=r"state.db is damaged"):
            open_licensing(config_with(tmp_path, license=file), store)


# --- renewals ---------------------------------------------------------------------------------------


async def test_license_applies_a_renewal(store: Store) -> None:
    """An applied renewal is on disk and in force when `apply` returns, and `on_change` is called once."""
    changes: list[License] = []
    licensing = cluster_license_of(make_license(), store, changes)
    fresh = make_license(1, max_nodes=9, expires_at_ms=None)
    assert await licensing.apply(fresh.text) == fresh == licensing.current
    assert changes == [fresh]
    assert store.load_license() == fresh.text


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "not JSON"),
        (make_license(0).text, "not newer"),
        (make_license(-1).text, "not newer"),
        (make_license(1, license_id="beta").text, "different license"),
        (make_license(1, key=STRANGER).text, "not one of the trusted"),
        (make_license(1).text.replace("e", "f", 9), "not a license"),
    ],
)
async def test_invalid_renewal_changes_nothing(store: Store, text: str, sentence: str) -> None:
    changes: list[License] = []
    licensing = cluster_license_of(make_license(), store, changes)
    with pytest.raises(InvalidRequest, match=sentence):
        await licensing.apply(text)
    assert (licensing.current, changes, store.load_license()) == (make_license(), [], None)


async def test_open_license_cannot_be_renewed(store: Store) -> None:
    """The other members would reject the node."""
    with pytest.raises(InvalidRequest, match="open license"):
        await cluster_license_of(None, store).apply(make_license().text)
    assert store.load_license() is None


async def test_renewal_on_a_full_disk_changes_nothing(store: Store) -> None:
    changes: list[License] = []
    licensing = cluster_license_of(make_license(), store, changes)
    store.close()
    with pytest.raises(StoreError):
        await licensing.apply(make_license(1).text)
    assert (licensing.current, changes) == (make_license(), [])


async def test_canceled_renewal_keeps_disk_and_memory_consistent(tmp_path: Path) -> None:
    scope = trio.CancelScope()

    class Watched(Store):
        def put_license(self, text: str) -> int:
            scope.cancel()
            return super().put_license(text)

    with Watched.open(tmp_path / "watched") as store:
        licensing = cluster_license_of(make_license(), store)
        with scope:
            await licensing.apply(make_license(1).text)
            await trio.lowlevel.checkpoint_if_cancelled()
        assert scope.cancelled_caught
        assert store.load_license() == make_license(1).text
        assert licensing.current == make_license(1)


async def test_later_issue_wins_among_concurrent_renewals(store: Store) -> None:
    licensing = cluster_license_of(make_license(), store)

    async def apply(license: License) -> None:
        try:
            await licensing.apply(license.text)
        except InvalidRequest as error:
            assert "not newer" in str(error)

    async with trio.open_nursery() as nursery:
        for day in (2, 1, 3):
            nursery.start_soon(apply, make_license(day))
    assert licensing.current == make_license(3)
    assert store.load_license() == make_license(3).text


# --- SIGHUP -----------------------------------------------------------------------------------------


def reloading_licensing(tmp_path: Path, store: Store, file: Path) -> tuple[ClusterLicense, Config, list[License]]:
    """Return a ClusterLicense for a file, its configuration, and the list of its calls of `on_change`."""
    changes: list[License] = []
    config = config_with(tmp_path, license=file)
    licensing = open_licensing(config, store)
    licensing.on_change = changes.append
    return licensing, config, changes


def test_license_reload_of_the_same_file_changes_nothing(tmp_path: Path, store: Store, file: Path) -> None:
    licensing, config, changes = reloading_licensing(tmp_path, store, file)
    file.write_text(make_license().text + "\n\n")
    licensing.prepare_reload(config)()
    assert (licensing.current, changes) == (make_license(), [])


def test_license_reload_applies_a_renewal(tmp_path: Path, store: Store, file: Path) -> None:
    licensing, config, changes = reloading_licensing(tmp_path, store, file)
    file.write_text(make_license(1, max_nodes=6).text)
    licensing.prepare_reload(config)()
    other = tmp_path / "other.json"
    other.write_text(make_license(2, max_nodes=7).text)
    licensing.prepare_reload(config.replace(license=other))()
    assert licensing.current == make_license(2, max_nodes=7)
    assert changes == [make_license(1, max_nodes=6), make_license(2, max_nodes=7)]


async def test_license_reload_leaves_an_applied_renewal_alone(tmp_path: Path, store: Store, file: Path) -> None:
    licensing, config, changes = reloading_licensing(tmp_path, store, file)
    await licensing.apply(make_license(2).text)
    licensing.prepare_reload(config)()
    file.write_text(make_license(2).text)
    licensing.prepare_reload(config)()
    assert (licensing.current, changes) == (make_license(2), [make_license(2)])


@pytest.mark.parametrize(
    ("content", "sentence"),
    [
        (make_license(-1).text, "was rejected: .*not newer"),
        (make_license(1, license_id="beta").text, "was rejected: different license"),
        (make_license(1, key=STRANGER).text, "was rejected: different license"),
        ("{", "not JSON"),
    ],
)
def test_license_reload_rejects_anything_else(
    tmp_path: Path, store: Store, file: Path, content: str, sentence: str
) -> None:
    """A reload rejects any other file, keeps the license in force, and accepts the repaired file later."""
    licensing, config, changes = reloading_licensing(tmp_path, store, file)
    file.write_text(content)
    with pytest.raises(InvalidRequest, match=sentence):
        licensing.prepare_reload(config)()
    assert (licensing.current, changes) == (make_license(), [])
    file.write_text(make_license(1).text)
    licensing.prepare_reload(config)()
    assert licensing.current == make_license(1)


def test_reload_cannot_add_or_remove_a_license(tmp_path: Path, store: Store, file: Path) -> None:
    licensing, config, _ = reloading_licensing(tmp_path, store, file)
    with pytest.raises(InvalidRequest, match="restart without --license"):
        licensing.prepare_reload(config_with(tmp_path))()
    is_open = open_licensing(config_with(tmp_path), store)
    with pytest.raises(InvalidRequest, match="to a license file requires a restart"):
        is_open.prepare_reload(config)()
    is_open.prepare_reload(config_with(tmp_path))()


def test_reload_replaces_the_trusted_issuers(tmp_path: Path, store: Store, file: Path) -> None:
    licensing, config, _ = reloading_licensing(tmp_path, store, file)
    with pytest.raises(InvalidRequest, match="not one of the trusted"):
        licensing.prepare_reload(config.replace(license_issuers=[format_public_key(STRANGER.public_key)]))()
    assert licensing.current == make_license()


# --- warnings ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("left_s", "warnings"),
    [
        (30 * DAY_S + 1, ()),
        (30 * DAY_S, ("license acme expires in 30 days, on 2026-12-30",)),
        (12.9 * DAY_S, ("license acme expires in 12 days, on 2026-12-30",)),
        (DAY_S, ("license acme expires in 1 day, on 2026-12-30",)),
        (DAY_S - 1, ("license acme expires in 23 hours, on 2026-12-30",)),
        (HOUR_S, ("license acme expires in 1 hour, on 2026-12-30",)),
        (1, ("license acme expires in less than an hour, on 2026-12-30",)),
        (0, ("license acme expired on 2026-12-30: no new members can join",)),
        (-DAY_S, ("license acme expired on 2026-12-30: no new members can join",)),
    ],
)
def test_license_warns_before_and_after_expiry(store: Store, left_s: float, warnings: tuple[str, ...]) -> None:
    """There is a warning from 30 days before the expiry, in hours on the last day, and after it."""
    licensing = cluster_license_of(make_license(), store)
    assert licensing.warnings(EXPIRY_S - left_s, 5) == warnings
    assert licensing.has_expired(EXPIRY_S - left_s) == (left_s <= 0)


def test_license_warns_of_more_members_than_seats(store: Store) -> None:
    licensing = cluster_license_of(make_license(expires_at_ms=None), store)
    assert licensing.warnings(9e9, 5) == ()
    assert licensing.warnings(9e9, 7) == (
        "the cluster has 7 members, but license acme allows 5: "
        "no new members can join until some leave or the license is replaced",
    )
    assert len(cluster_license_of(make_license(), store).warnings(EXPIRY_S, 7)) == 2
    assert make_license(expires_at_ms=None).describe_expiry() == "never expires"


def test_license_logs_each_warning_once(store: Store, caplog: pytest.LogCaptureFixture) -> None:
    """A warning is logged once, again when its count of days changes, and again after it was gone."""
    caplog.set_level(logging.WARNING, "shoal.license")
    licensing = cluster_license_of(make_license(), store)
    for left_days, seats_taken in ((31.0, 5), (30.0, 5), (29.9, 6), (29.8, 6), (29.7, 5), (29.6, 6), (28.9, 5)):
        licensing.check(EXPIRY_S - left_days * DAY_S, seats_taken)
        REPEATS.forget()  # hours pass between two checks
    warnings = [record.getMessage().split(", on ")[0].split(":")[0] for record in caplog.records]
    over = "the cluster has 6 members, but license acme allows 5"
    assert warnings == [
        "license acme expires in 30 days", "license acme expires in 29 days", over, over,
        "license acme expires in 28 days",
    ]  # fmt: skip


def test_license_reports_expiry_once_and_a_clock_set_back(store: Store) -> None:
    """`on_change` is called once when the license has expired, and again if the clock is set back."""
    changes: list[License] = []
    licensing = cluster_license_of(make_license(), store, changes)
    counts = []
    for left_s in (-5, -6, 5, 4, -1):
        licensing.check(EXPIRY_S - left_s, 1)
        counts.append(len(changes))
    assert counts == [1, 1, 2, 2, 3]


class StoreInMemory:
    """Stores at once: a mock clock would advance while a thread writes."""

    put_license = None

    def load_license(self) -> None:
        """Return that there is no renewal."""

    async def save(self, put: object, text: str, *, former: object) -> None:
        """Store the text."""
        await trio.lowlevel.checkpoint()


async def test_license_reports_expiry_on_time(
    autojump_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING, "shoal.license")
    changes: list[tuple[License, float]] = []
    began = trio.current_time()

    def now() -> float:
        return EXPIRY_S - 10_000 + trio.current_time() - began

    licensing = cluster_license_of(make_license(), cast(Store, StoreInMemory()))
    licensing.on_change = lambda license: changes.append((license, now()))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(licensing.run, lambda: 1, now)
        await trio.sleep(50_000)
        assert [license for license, _ in changes] == [make_license()]
        assert 0 <= changes[0][1] - EXPIRY_S < 1
        renewal = make_license(1, expires_at_ms=EXPIRY_MS + 40_000_500)
        await licensing.apply(renewal.text)
        await trio.sleep(20_000)
        nursery.cancel_scope.cancel()
    assert [license for license, _ in changes] == [make_license(), renewal, renewal]
    assert 0 <= changes[2][1] - EXPIRY_S - 40_000.5 < 1
