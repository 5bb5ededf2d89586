"""The programs in kinship's README, run with `shoal.kinship`."""

import asyncio
import socket
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from shoal import kinship
from shoal.kinship import rendezvous
from shoal.kinship.ring import Ring

pytestmark = pytest.mark.end_to_end

KEYS = [f"user:{number}" for number in range(40)]
SOON_S = 10.0


def _config(name: str, *seeds: str, **settings: object) -> kinship.Config:
    return kinship.Config.local(name=name, seeds=list(seeds), **settings)


@pytest.fixture
def two() -> Iterator[tuple[kinship.blocking.Cluster, kinship.blocking.Cluster]]:
    """Run two nodes that know each other."""
    with ExitStack() as stack:
        first = stack.enter_context(kinship.blocking.Cluster(_config("cache-1", meta={"role": "cache"})))
        second = stack.enter_context(kinship.blocking.Cluster(_config("cache-2", first.local.addr)))
        yield first, second


@pytest.mark.smoke
def test_quickstart_prints_joins_and_leaves() -> None:
    seen = []

    async def main() -> None:
        async with kinship.Cluster(_config("a")) as cluster, asyncio.timeout(2 * SOON_S):
            events = cluster.events()
            async with kinship.Cluster(_config("b", cluster.local.addr)):
                seen.append((await anext(events), sorted(m.name for m in cluster.members())))
            seen.append((await anext(events), sorted(m.name for m in cluster.members())))

    asyncio.run(main())
    assert [(type(event), names) for event, names in seen] == [
        (kinship.MemberJoined, ["a", "b"]), (kinship.MemberLeft, ["a"]),
    ]  # fmt: skip


def test_metadata_events_support_pattern_matching(
    two: tuple[kinship.blocking.Cluster, kinship.blocking.Cluster],
) -> None:
    first, second = two
    events = first.events(timeout=SOON_S)
    second.update_meta(role="draining")
    for event in events:
        match event:
            case kinship.MemberUpdated(member=member, previous_meta=old):
                assert (member.name, member.meta["role"], dict(old)) == ("cache-2", "draining", {})
                break
            case None:
                pytest.fail("no event")
    second.set_meta({"zone": "eu"})
    assert dict(second.local.meta) == {"zone": "eu"}


def test_sharded_cache_agrees_on_owners(two: tuple[kinship.blocking.Cluster, kinship.blocking.Cluster]) -> None:
    first, second = two
    for key in KEYS:
        assert rendezvous.owner(key, first.members()).name == rendezvous.owner(key, second.members()).name
    ring = Ring(second, where={"role": "cache"})
    assert {ring.owner(key).name for key in KEYS} == {"cache-1"}
    assert ring.fence("x") == ("cache-1", first.local.epoch)


def test_keys_are_rotated_without_downtime() -> None:
    """Nodes form a cluster only if they share a key and a label."""
    key, other = b64encode(b"k" * 32).decode(), b"o" * 32
    with kinship.blocking.Cluster(_config("a", keys=[key])) as first:
        with kinship.blocking.Cluster(_config("b", first.local.addr, keys=[key])) as second:
            assert len(second.members()) == 2
            second.keyring.install(other)
            second.keyring.use(other)
            second.keyring.remove(key)
            assert len(second.keyring.key_ids()) == 1
        with kinship.blocking.Cluster(_config("c", first.local.addr, keys=[b"x" * 32])) as stranger:
            assert len(stranger.members()) == 1


@dataclass(frozen=True)
class Wrong:
    """An invalid setting and the expected error message."""

    settings: dict[str, object]
    words: str


@pytest.mark.parametrize(
    "wrong",
    [
        Wrong({"probe_intervall": 4.0}, "probe_intervall"),
        Wrong({"keys": ["short"]}, "32 bytes"),
        Wrong({"bind": "nowhere"}, "bind"),
        Wrong({"meta": {"zone": 1}}, "meta"),
    ],
    ids=lambda wrong: next(iter(wrong.settings)),
)
def test_invalid_settings_are_rejected_before_a_socket_opens(wrong: Wrong) -> None:
    """An unknown or wrong setting is a ConfigError, which is a ValueError."""
    with pytest.raises(kinship.ConfigError, match=wrong.words):
        kinship.Config.lan(**wrong.settings)


def test_name_of_a_live_member_is_rejected() -> None:
    """Unlike in kinship, the second process learns of the conflict. A shared default name is no conflict."""
    config = kinship.Config.local()
    with kinship.blocking.Cluster(config) as first, kinship.blocking.Cluster(config) as second:
        assert first.local.name == config.name != second.local.name
        with pytest.raises(kinship.JoinError):
            kinship.blocking.Cluster(_config(first.local.name, first.local.addr)).start()


def test_closed_cluster_rejects_changes_and_keeps_its_last_state() -> None:
    cluster = kinship.blocking.Cluster(_config("a")).start()
    cluster.close()
    with pytest.raises(kinship.KinshipClosed):
        cluster.set_meta({})
    assert (cluster.local.state, cluster.members(), cluster.stats().suspicions) == (kinship.State.LEFT, [], 0)


def test_settings_that_kinship_rejects_keep_working() -> None:
    """An invalid `insecure_plaintext` does not lift the need for a key."""
    config = kinship.Config.local(name="", bind="", seeds=["127.0.0.1", "::1"], cluster="a" * 256, event_buffer=0)
    assert (bool(config.name), config.bind, config.event_buffer) == (True, "127.0.0.1:0", 1024)
    for bind in ("127.0.0.1", "localhost:0", "::1"):
        assert kinship.Config.lan(bind=bind, advertise="127.0.0.1", resolve_timeout=None).key_ids == []
    for settings in ({"bind": ""}, {"bind": "0.0.0.0"}, {"bind": "::"}, {"insecure_plaintext": "no"}):
        with pytest.raises(kinship.ConfigError) as raised:
            kinship.blocking.Cluster(kinship.Config.lan(**settings)).start()
        assert raised.value.field == "keys"


def test_node_starts_with_unresolved_seed_and_returns_after_leave(monkeypatch: pytest.MonkeyPatch) -> None:
    """Unlike in kinship, neither ends the node."""
    resolve = socket.getaddrinfo

    def resolve_numeric(host, port, family=0, type=0, proto=0, flags=0):
        return resolve(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_numeric)
    with (
        kinship.blocking.Cluster(_config("a", "seed.invalid")) as first,
        kinship.blocking.Cluster(_config("b", first.local.addr)) as second,
    ):
        second.leave()
        second.set_meta({"x": "1"})
        second.update_meta(y="2")
        assert second.join() == 1
        assert (second.local.state, second.local.meta) == (kinship.State.ALIVE, {"x": "1", "y": "2"})
