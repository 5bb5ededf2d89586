"""Observations survive a crash without a transaction."""

import pytest
import trio

from shoal.node.journal.entry import CHECK, Entry, Observation
from shoal.node.journal.journal import SPOOLED_MAX
from shoal.node.runtime.host import running_on
from shoal.protocol.ulid import format_ulid
from shoal.simulations.operations import simulated


async def settle(cluster):
    await trio.sleep(40)
    return cluster["n1"], cluster["n1"].data_dir / "journal.db", cluster["n1"].data_dir / "journal.db-spool"


async def observe(machine, *names):
    for name in names:
        machine.node.history.record(Observation(Entry(CHECK, machine.host.wall_time(), "check-status", name, "text")))
    await trio.sleep(5)


async def after_crash(machine, kind="check"):
    await machine.crash()
    await machine.start()
    return [entry["name"] for entry in reversed(await machine.journal(f"kind={kind}"))]


@pytest.mark.slow
@simulated(nodes=1)
async def test_entries_are_recovered_once(cluster):
    n1, database, spool = await settle(cluster)
    before = database.read_bytes()
    await observe(n1, "a", "b")
    await observe(n1, "c")
    lines = spool.read_bytes()
    await trio.sleep(120)
    assert (database.read_bytes(), spool.read_bytes()) == (before, lines)
    spool.write_bytes(lines + lines[:50])  # a torn append
    assert await after_crash(n1) == ["a", "b", "c"]
    (n1.data_dir / spool.name).write_bytes(lines)  # a crash between the commit and the truncation
    assert await after_crash(n1) == ["a", "b", "c"]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["no database", "other database", "no spool", "unwritable spool", "invalid text"])
@simulated(nodes=1)
async def test_transaction_replaces_an_impossible_append(cluster, fault):
    n1, database, spool = await settle(cluster)
    older = database.read_bytes()
    n1.node.history.record_action("join", "n1", "text", is_routine=True)
    await n1.node.history.flush()
    await observe(n1, "a")
    if fault == "other database":
        database.write_bytes(older)
    elif fault != "invalid text":
        (database if fault == "no database" else spool).unlink()
    if fault == "unwritable spool":
        spool.mkdir()
    await observe(n1, "\ud800" if fault == "invalid text" else "?")
    await trio.sleep(0.1)
    assert await after_crash(n1) == ["a", "?"]


@simulated(nodes=1)
async def test_long_queue_empties_the_spool(cluster):
    n1, database, spool = await settle(cluster)
    await observe(n1, "earliest")
    await observe(n1, *["later"] * SPOOLED_MAX)
    assert (b"earliest" in database.read_bytes(), spool.read_bytes()) == (True, b"")


@pytest.mark.slow
@pytest.mark.parametrize("is_routine", [False, True])
@simulated(nodes=1)
async def test_action_does_not_wait_for_the_spool(cluster, is_routine):
    n1, _, _ = await settle(cluster)
    n1.node.history.record_action("reload", "urgent", "text", is_routine=is_routine)
    await trio.sleep(0.6)
    assert "urgent" in await after_crash(n1, "admin")


@pytest.mark.slow
@pytest.mark.parametrize("event", ["token-create", "join-token-create", "key-add", "peer-revoke", "leave"])
@simulated(nodes=2)
async def test_acknowledged_action_survives_an_immediate_crash(cluster, event):
    n1, _, _ = await settle(cluster)
    facade = n1.node.facade
    actions = {
        "token-create": lambda: facade.tokens.create("ci", ["node:read"], None),
        "join-token-create": lambda: n1.node.join_tokens.create(60, 1),
        "key-add": lambda: facade.keys.add(None),
        "peer-revoke": lambda: facade.peers.delete(format_ulid(cluster["n2"].node.local.id)),
        "leave": lambda: n1.node.leave(stay=True),
    }
    with running_on(n1.host):
        await actions[event]()
    await n1.crash()
    await n1.start()
    assert [entry["event"] for entry in await n1.journal("kind=admin")] == [event]


@simulated(nodes=1)
async def test_routine_action_needs_no_transaction(cluster):
    n1, database, spool = await settle(cluster)
    before = database.read_bytes()
    n1.node.history.record_action("register-service", "storefront", "text", is_routine=True)
    await trio.sleep(0.6)
    assert b"storefront" in spool.read_bytes()
    assert database.read_bytes() == before
