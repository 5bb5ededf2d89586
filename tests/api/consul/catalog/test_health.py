"""The health routes: which checks they list, and which instances pass."""

from unittest.mock import ANY, patch

import pytest

from shoal.protocol.status import Status
from tests.api.http_client import fetch_consul
from tests.api.memory_node import (
    MemoryNode,
)


async def _with_web() -> MemoryNode:
    """Return n1 with two instances of `web`, each with a TTL check, and a check of the node."""
    view = MemoryNode(2)
    for id in ("w1", "w2"):
        body = {"Name": "web", "ID": id, "Check": {"TTL": "10s", "Status": "passing"}}
        await fetch_consul(view, "PUT", "/v1/agent/service/register", body)
    await fetch_consul(view, "PUT", "/v1/agent/check/register", {"Name": "disk", "TTL": "10s", "Status": "passing"})
    return view


async def _ids(view: MemoryNode, target: str) -> list[str]:
    return [check["CheckID"] for check in (await fetch_consul(view, "GET", target)).json]


@pytest.mark.parametrize("path", ["/v1/health/service/web", "/v1/health/checks/web"])
async def test_a_service_is_listed_without_reading_the_checks_of_others(path: str) -> None:
    view = await _with_web()
    await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "db", "Check": {"TTL": "10s"}})
    with patch.object(view.services, "check", wraps=view.services.check) as read:
        await fetch_consul(view, "GET", path)
    assert {call.args[0] for call in read.call_args_list} == {"disk", "service:w1", "service:w2"}


async def test_fresh_agent_has_one_check() -> None:
    """A new agent has one check, serfHealth, with Consul's own texts."""
    (check,) = (await fetch_consul(MemoryNode(1), "GET", "/v1/health/state/any")).json
    assert check == {
        "Node": "n1",
        "CheckID": "serfHealth",
        "Name": "Serf Health Status",
        "Status": "passing",
        "Notes": "",
        "Output": "Agent alive and reachable",
        "ServiceID": "",
        "ServiceName": "",
        "ServiceTags": [],
        "Type": "",
        "Definition": {},
        "CreateIndex": ANY,
        "ModifyIndex": ANY,
    }


async def test_node_checks() -> None:
    """All checks of a node are listed by ID; an unknown node has none."""
    view = await _with_web()
    assert await _ids(view, "/v1/health/node/n1") == ["disk", "serfHealth", "service:w1", "service:w2"]
    assert await _ids(view, "/v1/health/node/n9") == []


async def test_service_checks_exclude_node_checks() -> None:
    view = await _with_web()
    assert await _ids(view, "/v1/health/checks/web") == ["service:w1", "service:w2"]
    assert await _ids(view, "/v1/health/checks/nobody") == []


@pytest.mark.parametrize(("state", "count"), [("any", 5), ("passing", 4), ("critical", 1), ("warning", 0), ("bad", 0)])
async def test_checks_are_selected_by_state(state: str, count: int) -> None:
    view = await _with_web()
    view.set_status(2, Status.FAILED)
    assert len(await _ids(view, f"/v1/health/state/{state}")) == count


async def test_service_entries() -> None:
    """Each instance is listed with its node, its own checks and those of its node."""
    view = await _with_web()
    entries = (await fetch_consul(view, "GET", "/v1/health/service/web")).json
    assert [set(entry) for entry in entries] == [{"Node", "Service", "Checks"}] * 2
    assert [entry["Service"]["ID"] for entry in entries] == ["w1", "w2"]
    addresses = dict.fromkeys(("lan", "lan_ipv4", "wan", "wan_ipv4"), "127.0.0.1")
    assert entries[0]["Node"]["TaggedAddresses"] == addresses
    for entry in entries:
        ids = [check["CheckID"] for check in entry["Checks"]]
        assert ids == ["disk", "serfHealth", f"service:{entry['Service']['ID']}"]


@pytest.mark.parametrize(
    ("query", "count"), [("?passing", 1), ("?passing=", 1), ("?passing=1", 1), ("?passing=True", 1)]
)
async def test_passing_excludes_instances_with_warnings(query: str, count: int) -> None:
    view = await _with_web()
    assert len((await fetch_consul(view, "GET", f"/v1/health/service/web{query}")).json) == 2
    await fetch_consul(view, "PUT", "/v1/agent/check/warn/service:w1")
    assert len((await fetch_consul(view, "GET", f"/v1/health/service/web{query}")).json) == count


@pytest.mark.parametrize("query", ["", "?passing=0", "?passing=false", "?passing=F"])
async def test_all_instances_are_listed_without_passing(query: str) -> None:
    view = await _with_web()
    await fetch_consul(view, "PUT", "/v1/agent/check/fail/service:w1")
    assert len((await fetch_consul(view, "GET", f"/v1/health/service/web{query}")).json) == 2


@pytest.mark.parametrize("value", ["yes", "2", "tRUE"])
async def test_invalid_passing_value_returns_400(value: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"/v1/health/service/web?passing={value}")
    assert (answer.status, answer.text) == (400, "Invalid value for ?passing")


@pytest.mark.parametrize("target", ["maintenance", "service/maintenance/w1"])
async def test_maintenance_drops_instances(target: str) -> None:
    """Maintenance of a service removes that instance from `passing`, maintenance of the node all of them."""
    view = await _with_web()
    await fetch_consul(view, "PUT", f"/v1/agent/{target}?enable=true&reason=r")
    passing = (await fetch_consul(view, "GET", "/v1/health/service/web?passing")).json
    assert len(passing) == (0 if target == "maintenance" else 1)
    shown = (await fetch_consul(view, "GET", "/v1/health/service/web")).json[0]["Checks"]
    assert {check["CheckID"] for check in shown} & {"_node_maintenance", "_service_maintenance:w1"}


async def test_failed_member_is_critical() -> None:
    """The serfHealth of a failed member is critical; a member that has left has no checks."""
    view = MemoryNode(3)
    view.set_status(2, Status.FAILED)
    view.set_status(3, Status.LEFT)
    (check,) = (await fetch_consul(view, "GET", "/v1/health/node/n2")).json
    assert (check["Status"], check["Output"]) == ("critical", "Agent not live or unreachable")
    assert (await fetch_consul(view, "GET", "/v1/health/node/n3")).json == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        ("PUT", "/v1/agent/check/warn/service:w1", None),
        ("PUT", "/v1/agent/service/deregister/w1", None),
        ("PUT", "/v1/agent/service/register", {"Name": "web", "ID": "w3"}),
        ("PUT", "/v1/agent/maintenance?enable=true", None),
        ("PUT", "/v1/agent/service/maintenance/w1?enable=true", None),
    ],
    ids=["status", "deregister", "register", "node-maintenance", "maintenance"],
)
@pytest.mark.parametrize("target", ["service/web", "checks/web", "node/n1", "state/any"])
async def test_change_raises_the_index(change: tuple[str, str, object], target: str) -> None:
    """Each change raises the index of the responses that show it, and of no other service's."""
    view = await _with_web()
    before = int((await fetch_consul(view, "GET", f"/v1/health/{target}")).headers["x-consul-index"])
    other = await fetch_consul(view, "GET", "/v1/health/service/other")
    assert (await fetch_consul(view, *change)).status == 200
    assert int((await fetch_consul(view, "GET", f"/v1/health/{target}")).headers["x-consul-index"]) > before
    again = await fetch_consul(view, "GET", "/v1/health/service/other")
    assert again.headers["x-consul-index"] == other.headers["x-consul-index"]
