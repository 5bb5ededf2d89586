"""`Node.publish` shares its keys with the node's own facts, and neither overwrites the other."""

import pytest
import trio

from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.external import ExternalKey, Part
from shoal.protocol.catalog.parts import part_key
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

EXTERNAL = ExternalKey("db", Part.SERVICE, "pg")
CHECK = CheckDefinition("disk", "disk", ttl_s=600)
REGISTRATIONS = {
    b"sapi": lambda node: node.register("api", 80),
    b"cdisk": lambda node: node.services.register_check(CHECK),
    b"c_node_maintenance": lambda node: node.services.set_maintenance(None, enabled=True, reason="upgrade"),
    EXTERNAL.encode(): lambda node: node.external.save({EXTERNAL: Service("pg", "pg").encode()}),
}


def read(reader, owner, key):
    fact = reader.node.membership.facts.get(owner.node.local.id, key)
    return None if fact is None else fact.value or None


@pytest.mark.parametrize("key", REGISTRATIONS)
@simulated(nodes=1)
async def test_raw_value_cannot_replace_or_delete_an_entry(cluster, key):
    (n1,) = cluster.machines
    await REGISTRATIONS[key](n1.node)
    before = read(n1, n1, key)
    for value in (b"raw", None):
        with pytest.raises(InvalidRequest):
            n1.node.publish(key, value)
        assert read(n1, n1, key) == before


@pytest.mark.parametrize("key", REGISTRATIONS)
@simulated(nodes=1)
async def test_entry_cannot_replace_a_raw_value(cluster, key):
    (n1,) = cluster.machines
    n1.node.publish(key, b"raw")
    with pytest.raises(InvalidRequest):
        await REGISTRATIONS[key](n1.node)
    assert read(n1, n1, key) == b"raw"
    assert (n1.node.services.service("api"), n1.node.services.checks()) == (None, {})
    n1.node.publish(key, None)
    await REGISTRATIONS[key](n1.node)
    assert read(n1, n1, key) not in (None, b"raw")


@simulated(nodes=1)
async def test_reserved_keys_are_rejected_before_the_node_uses_them(cluster):
    (n1,) = cluster.machines
    part = part_key(n1.node.local.id, b"sweb", 0)
    fixed = (b"v", b"n", b"i", b"\x00tags", b"\x00count", b"\x00rejected", b"\x00missing")
    for key in (*fixed, b"\x00token12345678", part):
        before = read(n1, n1, key)
        with pytest.raises(InvalidRequest):
            n1.node.publish(key, b"raw")
        assert read(n1, n1, key) == before


@simulated(nodes=1)
async def test_registration_wins_a_race_with_a_raw_value(cluster):
    (n1,) = cluster.machines
    store = n1.node.services.store
    save = store.save

    async def publish_and_save(edit):
        n1.node.publish(b"sapi", b"raw")
        await save(edit)

    store.save = publish_and_save
    await n1.node.register("api", 80)
    with pytest.raises(InvalidRequest):
        n1.node.publish(b"sapi", None)
    assert await n1.dig("api.service.consul") == ("NOERROR", [n1.address])


@simulated(nodes=2)
async def test_other_keys_are_gossiped_as_they_are(cluster):
    n1, n2 = cluster.machines
    await n1.node.services.deregister_service("svc-n1")
    keys = (b"status", b"config", b"xkey", b"s", b"version", b"ssvc-n1", b"\x00tokens", b"\x00partition", b"\x00mine")
    for value in (b"one", b"two", None):
        for key in keys:
            n1.node.publish(key, value)
        await trio.sleep(5)
        assert [read(n2, n1, key) for key in keys] == [value] * len(keys)
        assert sorted((await n2.dig("web.service.consul"))[1]) == [n1.address, n2.address]
