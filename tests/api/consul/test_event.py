"""Consul's user events: the shapes, the errors, and the index that `consul watch` relies on."""

import pytest
import trio
import trio.testing

from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode


async def test_a_filter_matches_part_of_a_name_as_in_consul() -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", "/v1/event/fire/a?node=1")
    await trio.testing.wait_all_tasks_blocked()
    assert [event["NodeFilter"] for event in (await fetch_consul(view, "GET", "/v1/event/list")).json] == ["1"]


async def test_the_index_is_the_hash_of_the_last_listed_id() -> None:
    view = MemoryNode()
    empty = await fetch_consul(view, "GET", "/v1/event/list")
    assert (empty.json, empty.headers["x-consul-index"]) == ([], "1")
    fired = (await fetch_consul(view, "PUT", "/v1/event/fire/a/b?node=n1", b"\xff")).json
    await fetch_consul(view, "PUT", "/v1/event/fire/a/b?node=n2")
    await fetch_consul(view, "PUT", "/v1/event/fire/_rexec")
    await trio.testing.wait_all_tasks_blocked()
    filters = {"NodeFilter": "n1", "ServiceFilter": "", "TagFilter": ""}
    assert fired == {"ID": fired["ID"], "Name": "a/b", "Payload": "/w==", **filters, "Version": 1, "LTime": 0}

    listed = await fetch_consul(view, "GET", "/v1/event/list")

    [event] = listed.json
    assert event["LTime"] > 0
    assert event | {"LTime": 0} == fired
    digits = fired["ID"].replace("-", "")
    assert int(listed.headers["x-consul-index"]) == int(digits[:16], 16) ^ int(digits[16:], 16)


async def test_a_request_blocks_only_while_its_index_is_equal(autojump_clock: trio.testing.MockClock) -> None:
    view = MemoryNode()

    async def fire() -> None:
        for name in ("other", "deploy"):
            await trio.sleep(10)
            view.user_event(2, name, b"")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(fire)
        began = trio.current_time()
        response = await fetch_consul(view, "GET", "/v1/event/list?name=deploy&index=1")
    assert [(event["Name"], event["Payload"]) for event in response.json] == [("deploy", None)]
    assert trio.current_time() - began == pytest.approx(20, abs=1)
    index = int(response.headers["x-consul-index"])
    for given, waited_s in ((index - 1, 0), (index + 1, 0), (index, 30)):
        began = trio.current_time()
        assert (await fetch_consul(view, "GET", f"/v1/event/list?index={given}&wait=30s")).status == 200
        assert trio.current_time() - began == pytest.approx(waited_s)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "size", "status", "message"),
    [
        ("", 0, 400, "Missing name"),
        ("a?tag=v1", 0, 500, "Cannot provide tag filter without service filter"),
        ("a?node=(", 0, 500, "Invalid node filter: "),
        ("a?service=web&tag=(", 0, 500, "Invalid tag filter: "),
        ("a?dc=elsewhere", 0, 500, "No path to datacenter"),
        ("a", 8_193, 500, "user event exceeds configured limit"),
    ],
)
async def test_errors_match_consul(target: str, size: int, status: int, message: str) -> None:
    response = await fetch_consul(MemoryNode(), "PUT", f"/v1/event/fire/{target}", bytes(size))
    assert (response.status, response.text[: len(message)]) == (status, message)


@pytest.mark.parametrize(("query", "count"), [("", 1), ("?dc=DC1", 1), ("?dc=dc", 0)])
async def test_an_event_stays_in_its_datacenter(monkeypatch: pytest.MonkeyPatch, query: str, count: int) -> None:
    view = MemoryNode()
    monkeypatch.setattr(view.node.catalog, "datacenters", lambda: {"dc1", "dc"})
    assert (await fetch_consul(view, "PUT", f"/v1/event/fire/x{query}")).status == 200
    await trio.testing.wait_all_tasks_blocked()
    assert len((await fetch_consul(view, "GET", "/v1/event/list")).json) == count


async def test_datacenter_names_ignore_case_as_in_dns() -> None:
    view = MemoryNode()
    for path in ("/v1/catalog/nodes", "/v1/status/peers"):
        assert (await fetch_consul(view, "GET", f"{path}?dc=DC1")).text == (await fetch_consul(view, "GET", path)).text
