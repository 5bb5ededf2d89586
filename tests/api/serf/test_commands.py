"""The commands that have a single response."""

from base64 import b64encode

import pytest

from shoal.api.facade.keys import key_id_of
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, identity, member_address, place
from tests.api.serf.client import connect

KEY = bytes(range(32))
KEY_BODY = {"Key": b64encode(KEY).decode()}


async def statuses(client, **filters):
    return {one["Name"]: one["Status"] for one in (await client.get("members-filtered", filters))["Members"]}


async def test_members_match_serf_and_are_never_suspect(autojump_clock, node):
    node.set_status(2, Status.SUSPECT)
    async with connect(node) as client:
        assert (await client.get("members"))["Members"][1] == {
            "Name": "n2", "Addr": bytes([127, 0, 0, 1]), "Port": 4648, "Tags": {"rack": "r2"}, "Status": "alive",
            "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 5,
        }  # fmt: skip


async def test_member_filters_are_anchored_and_must_all_match(autojump_clock, node):
    node.set_status(3, Status.FAILED)
    async with connect(node) as client:
        assert await statuses(client, Name="n") == {}
        assert len(await statuses(client, Name="n|x")) == 3
        assert await statuses(client, Name="n[23]", Status="fail.*") == {"n3": "failed"}
        assert await statuses(client, Tags={"rack": "r2", "missing": ""}) == {"n2": "alive"}
        assert await statuses(client, Tags={"rack": ""}) == {}
        assert len(await statuses(client, Tags={"dc": "dc1", "region": "global"})) == 3
        assert await client.call("members-filtered", {"Name": "("}) != ""
        assert await client.read() == {"Members": []}
        assert await client.is_closed()


async def test_a_join_fails_only_if_nobody_responds(autojump_clock, node):
    async with connect(node) as client:
        assert await client.get("join", {}) == {"Num": 0}
        assert await client.get("join", {"Existing": [str(member_address(4)), "127.0.0.1:1"]}) == {"Num": 1}
        assert "127.0.0.1:1" in await client.call("join", {"Existing": ["127.0.0.1:1"]})
        assert await client.read() == {"Num": 0}
        assert "n4" in await statuses(client)


async def test_a_join_and_its_error_are_bounded(autojump_clock, node):
    async with connect(node) as client:
        assert "too many addresses" in await client.call("join", {"Existing": ["a:b"] * 50_000})
        assert await client.read() == {"Num": 0}
        assert (await client.call("join", {"Existing": ["a:b"] * 100})).endswith("; and 68 more")
        assert await client.read() == {"Num": 0}


async def test_long_arguments_get_a_short_error(autojump_clock, node):
    async with connect(node) as client:
        assert 0 < len(await client.call("monitor", {"LogLevel": "a" * 10_000})) < 200
        assert "more than" in await client.call("stream", {"Type": ",".join(["user"] * 20_000)})


async def test_a_query_with_too_many_filters_compiles_none(autojump_clock, node):
    filters = {f"tag{number}": "(" for number in range(33)}
    async with connect(node) as client:
        assert "too many tag filters" in await client.call("query", {"Name": "load", "FilterTags": filters})


async def test_a_join_accepts_a_name_before_the_address(autojump_clock, node):
    async with connect(node) as client:
        assert await client.get("join", {"Existing": [f"n4/{member_address(4)}"]}) == {"Num": 1}


async def test_force_leave(autojump_clock, node):
    node.set_status(2, Status.FAILED)
    node.set_status(3, Status.FAILED)
    async with connect(node) as client:
        for body in ({"Node": "n2"}, {"Node": "n3", "Prune": True}, {"Node": "nobody"}):
            assert await client.call("force-leave", body) == ""
        assert await statuses(client) == {"n1": "alive", "n2": "left"}


async def test_deleted_tag_does_not_return_to_its_configured_value(autojump_clock, node):
    node.node.prepare_tags({"role": "web"})()
    async with connect(node) as client:
        assert await client.call("tags", {"Tags": {"role": "db"}}) == ""
        assert await client.call("tags", {"DeleteTags": ["role"]}) == ""
        assert (await client.get("stats"))["tags"] == {}


async def test_tags_are_deleted_then_set(autojump_clock, node):
    async with connect(node) as client:
        assert await client.call("tags", {"Tags": {"a": "1"}, "DeleteTags": ["a", "rack"]}) == ""
        assert await client.call("tags", {"Tags": dict.fromkeys("bcd", "x" * 2_000), "DeleteTags": ["a"]}) != ""
        node.fill_disk()
        assert await client.call("tags", {"Tags": {"b": "2"}}) != ""
        assert (await client.get("stats"))["tags"] == {"a": "1"}


async def test_an_invalid_event_is_an_error_that_keeps_the_connection(autojump_clock, node):
    async with connect(node) as client:
        assert "bytes" in await client.call("event", {"Name": "big", "Payload": bytes(1_000_000)})
        assert await client.call("event", {"Name": b"\xff"}) != ""
        assert await client.call("event", {"Name": "deploy"}) == ""
        stats = await client.get("stats")
    assert (stats["agent"], stats["serf"]["members"], stats["serf"]["event_time"]) == ({"name": "n1"}, "3", "1")
    assert all(isinstance(value, str) for group in stats.values() for value in group.values())


async def test_coordinates(autojump_clock, node):
    node.set_coordinate(2, place(0.25))
    async with connect(node) as client:
        own, other, unknown = [await client.get("get-coordinate", {"Node": name}) for name in ("n1", "n2", "n9")]
    assert (own["Ok"], own["Coord"]["Vec"]) == (True, [0.0] * 8)
    assert (other["Ok"], other["Coord"]["Vec"]) == (True, [0.25] + [0.0] * 7)
    assert (unknown["Ok"], unknown["Coord"]["Vec"]) == (False, None)


@pytest.mark.usefixtures("node")
async def test_a_key_is_rotated_and_listed_only_by_its_id():
    async with connect(MemoryNode(1)) as client:
        [old_id] = (await client.get("list-keys"))["Keys"]
        assert await client.call("use-key", KEY_BODY) == "1/1 nodes reported failure"
        assert (await client.read())["Messages"] == {"n1": "Requested key is not in the keyring"}
        for command in ("remove-key", "install-key", "install-key", "use-key"):
            assert (await client.get(command, KEY_BODY))["NumErr"] == 0
        assert await client.call("remove-key", KEY_BODY) != ""
        assert (await client.read())["Messages"] == {"n1": "Removing the primary key is not allowed"}
        await client.get("remove-key", {"Key": old_id})
        assert await client.get("list-keys") == {
            "Keys": {key_id_of(KEY): 1}, "Messages": {}, "NumNodes": 1, "NumResp": 1, "NumErr": 0,
        }  # fmt: skip


async def test_a_key_that_members_have_not_confirmed_is_reported_and_not_used(autojump_clock, node):
    primary = node.keys.list()[0]["id"]
    async with connect(node) as client:
        assert await client.call("install-key", KEY_BODY) == "1/3 nodes reported success"
        assert (await client.read())["NumResp"] == 1
        assert await client.call("use-key", KEY_BODY) != ""
    assert [key["id"] for key in node.keys.list() if key["state"] == "primary"] == [primary]


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize(
    ("key", "has_operator"), [(KEY_BODY["Key"], True), ("", False), ("é", False), ("A" * 24, False)]
)
async def test_a_rejected_key_changes_nothing(key, has_operator):
    node = MemoryNode(1, revocation_operator_key=b64encode(identity(9).public_key).decode() if has_operator else None)
    async with connect(node) as client:
        assert await client.call("install-key", {"Key": key}) == "1/1 nodes reported failure"
        assert ("operator" in (await client.read())["Messages"]["n1"]) == has_operator
    assert len(node.keys.list()) == 1
