"""The facade over a node with a real data directory: members, evidence, keys, metrics and tokens."""

import socket
import sqlite3
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from shoal.api.facade import Facade
from shoal.api.facade.errors import LastAdminToken, MissingScope, MissingToken, StoreError, UnknownToken
from shoal.api.facade.metric_types import Sample
from shoal.api.facade.tokens import Scope
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.store import Store
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.ulid import format_ulid
from shoal.protocol.wire.message import Claim, Packet
from tests.node.token_fixture import refuse_commit
from tests.protocol.wire.sample import author

CONFIG: dict[str, Any] = {
    "bind": "127.0.0.1:0",
    "region": "north",
    "datacenter": "d7",
    "tags": {"role": "db"},
    "display_name": "Node One",
}


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """Run a single node."""
    async with bring_up(Config.local(name="n1", data_dir=tmp_path, **CONFIG)) as node:
        yield node


async def test_own_member_has_the_configured_values(node: Node) -> None:
    """Region and datacenter have fields of their own, and are not among the tags."""
    (row,) = Facade(node).members.all()
    assert (row.name, row.region, row.datacenter, row.display_name) == ("n1", "north", "d7", "Node One")
    assert row.tags == {"role": "db"}
    assert row.is_local
    assert row.status is Status.ALIVE
    assert row.id == format_ulid(node.local.id)


async def test_overview_is_cached_until_a_change(node: Node) -> None:
    """As in the member list, failed members are counted and keep their region listed, but are never leaders."""
    view = Facade(node)
    first = view.members.overview()
    assert view.members.overview() is first
    await node.set_tags({"role": "web"})
    assert next(view.members.all()).tags == {"role": "web"}
    node.engine.next_deadline = lambda: None
    others = {number: author(number) for number in (1, 2, 3)}
    for (number, who), region in zip(others.items(), ("gone", "far", "far"), strict=True):
        node.membership.apply(0.0, Claim(who.record(1, name=f"m{number}", tags={"region": region})))
    for number in (1, 2):
        node.membership.mark_failed(0.0, node.membership.writable(others[number].id))
    await node.set_tags({"role": "db"})
    overview, members = view.members.overview(), list(view.members.all())
    assert overview.oldest_id == members[0].id == min(member.id for member in members)
    assert overview.counts == {Status.ALIVE: 2, Status.SUSPECT: 0, Status.FAILED: 2, Status.LEFT: 0}
    alive = [(member.region, member.address) for member in members if member.status is Status.ALIVE]
    assert list(overview.leaders.items()) == [*alive, ("gone", None)]
    assert [view.members.named(name) is None for name in ("m1", "m1.gone", "M1", members[0].id)] == [
        False,
        True,
        True,
        True,
    ]


async def test_overview_counts_a_member_added_without_an_event(node: Node) -> None:
    """A member that left before this node heard of it raises no event."""
    view = Facade(node)
    assert view.members.overview().counts[Status.LEFT] == 0
    node.membership.apply(node.driver.now, Claim(author(1).record(1, name="m1", has_left=True)))
    assert view.members.overview().counts[Status.LEFT] == 1


async def test_health_gives_the_reason_for_not_being_ready(node: Node) -> None:
    assert Facade(node).health().ok
    await node.leave(stay=True)
    assert Facade(node).health().reason == "this node has left its cluster"
    assert Facade(node).live().ok


async def test_admin_token_has_every_scope(node: Node, tmp_path: Path) -> None:
    tokens = Facade(node).tokens
    secret = (tmp_path / "admin.token").read_text().strip()
    assert {tokens.authorize(secret, scope) for scope in Scope} == {tokens.list()[0].id}
    for wrong in ("", "x", secret[:-1], secret + "x", "\udcff", "ключ", "x" * 100_000):
        with pytest.raises(UnknownToken if wrong else MissingToken):
            tokens.authorize(wrong, Scope.NODE_READ)


@pytest.mark.parametrize("scope", [scope for scope in Scope if scope is not Scope.ADMIN])
async def test_token_has_only_its_own_scopes(node: Node, scope: Scope) -> None:
    """Of the write scopes, only `service:write` includes its read scope."""
    tokens = Facade(node).tokens
    secret, made = await tokens.create("ci", [scope.value], None)
    assert secret not in repr(made)
    assert tokens.authorize(secret, scope) == made.id
    included = {Scope.SERVICE_READ} if scope is Scope.SERVICE_WRITE else set()
    assert all(tokens.authorize(secret, other) == made.id for other in included)
    for other in set(Scope) - {scope, *included}:
        with pytest.raises(MissingScope):
            tokens.authorize(secret, other)
    assert [token.stored.name for token in tokens.list()] == ["admin.token", "ci"]
    assert await tokens.revoke(made.id)
    with pytest.raises(UnknownToken):
        tokens.authorize(secret, scope)


async def test_unknown_scope_is_rejected_with_a_suggestion(node: Node) -> None:
    tokens = Facade(node).tokens
    with pytest.raises(InvalidRequest, match=r"unknown scope 'node:raed'; did you mean 'node:read'\? \(valid scopes"):
        await tokens.create("ci", ["admin", "node:raed"], None)
    assert len(tokens.list()) == 1


async def test_revoking_the_last_admin_token_is_a_conflict(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only tokens without an expiry count. A change on a full disk fails too."""
    tokens = Facade(node).tokens
    (admin,) = tokens.list()
    with pytest.raises(LastAdminToken):
        await tokens.revoke(admin.id)
    _, made = await tokens.create("other", ["admin"], None)
    with monkeypatch.context() as broken:
        broken.setattr(Store, "_commit", refuse_commit)
        for change in (tokens.revoke(made.id), tokens.create("more", ["admin"], None)):
            with pytest.raises(StoreError, match="the disk is full"):
                await change
    assert len(tokens.list()) == 2


async def test_keys_are_listed_by_age_with_confirmation_counts(node: Node) -> None:
    view = Facade(node)
    added = await view.keys.add(None)
    assert [(key["state"], key["shown_count"]) for key in view.keys.list()] == [("primary", 1), ("held", 1)]
    assert (await view.keys.use(added["id"], force=False)) is not None
    for unknown in ("", "deadbeef", "zzzzzzzz", "0" * 100):
        assert await view.keys.use(unknown, force=True) is None
        assert await view.keys.retire(unknown, force=False) is False
    with pytest.raises(InvalidRequest):
        await view.keys.retire(added["id"], force=False)


async def test_failed_disk_write_leaves_tags_and_keys_unchanged(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    view = Facade(node)
    before = (node.tags(), node.keyring.keyring.digest, node.engine.local.incarnation)
    monkeypatch.setattr(Store, "_commit", refuse_commit)
    for change in (view.cluster.set_tags({"role": "web"}, ()), view.keys.add(None)):
        with pytest.raises(StoreError, match="the disk is full"):
            await change
    assert (node.tags(), node.keyring.keyring.digest, node.engine.local.incarnation) == before


async def test_invalid_tags_are_not_stored(node: Node, tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest):
        await node.set_tags({"long": "x" * 10_000})
    connection = sqlite3.connect(tmp_path / DATABASE_NAME)
    assert connection.execute("SELECT value FROM meta WHERE key = 'tags'").fetchall() == [(b"{}",)]
    connection.close()


async def test_lost_data_directory_makes_the_node_unready(node: Node, tmp_path: Path) -> None:
    """While its data directory is gone a node rejects tags, and is not ready."""
    view, moved = Facade(node), tmp_path.with_name("moved")
    tmp_path.rename(moved)
    with pytest.raises(StoreError, match="the data directory was deleted, moved or replaced"):
        await view.cluster.set_tags({"role": "web"}, ())
    assert node.tags() == {"role": "db"}
    health = view.health()
    assert not health.ok
    assert health.reason.startswith("cannot save state: ")
    metrics = {metric.name: metric.samples for metric in view.metrics()}
    assert metrics["shoal_state_stored"] == (Sample(0.0),)
    assert metrics["shoal_state_failures_total"] == (Sample(1.0),)

    moved.rename(tmp_path)
    await view.cluster.set_tags({"role": "web"}, ())
    assert Facade(node).health().ok


async def test_explain_finds_a_member_by_name_or_id(node: Node) -> None:
    view = Facade(node)
    log = view.members.explain("n1")
    assert log is not None
    assert log["id"] == format_ulid(node.local.id)
    assert view.members.explain(log["id"].lower()) is not None
    assert view.members.explain("n1.north") is not None
    assert view.members.explain("nobody") is None


async def test_servers_are_the_seeds_or_the_node_itself(node: Node) -> None:
    """A seed without a port gets the default one, and a seed that fails is not kept."""
    view = Facade(node)
    assert view.cluster.servers() == (str(node.address),)
    node.seeds.replace(["10.0.0.1", "[::1]:7"])
    assert view.cluster.servers() == ("10.0.0.1:7946", "[::1]:7")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(InvalidRequest):
            await view.cluster.replace_servers([f"127.0.0.1:{closed.getsockname()[1]}"], 2)
    assert node.seeds.seeds == ("10.0.0.1", "[::1]:7")


async def test_stats_name_the_members_that_hold_the_protocol_back(node: Node) -> None:
    """`shoal info` shows the highest version that all live members support, and those that support nothing newer."""
    own = {"version": "1", "lowest": "1", "highest": "1"}
    facade = Facade(node)
    assert facade.stats()["protocol"] == own | {"common": "1"}
    for number, versions in ((7, (0, 0, 0)), (8, (0, 2, 2)), (9, (0, 1, 0))):
        record = author(number).record(name=f"old{number}", protocol_range=versions)
        node.driver.perform(node.engine.handle_packet(node.driver.now, record.id, Packet((), (Claim(record),))))
    assert facade.stats()["protocol"] == own | {"common": "0", "held_back_by": "old7, old9"}


async def test_metrics_have_unique_names_and_consistent_values(node: Node) -> None:
    metrics = {metric.name: metric for metric in Facade(node).metrics()}
    assert all(name.startswith("shoal_") for name in metrics)
    assert len(metrics) == len(Facade(node).metrics())
    values = [getattr(sample, "value", 0.0) for sample in metrics["shoal_members"].samples]
    assert sum(values) == 1
    stats = Facade(node).stats()
    assert stats["gossip"]["members"] == "1"
