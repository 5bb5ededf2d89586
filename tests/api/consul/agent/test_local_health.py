"""The health of the agent's own services, by ID and by name: status codes, words and JSON of Consul 1.8.7."""

from typing import Any

import pytest

from shoal.protocol.address import Address
from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode

BY_ID = "/v1/agent/health/service/id"
BY_NAME = "/v1/agent/health/service/name"
MAINTAIN_NODE = "/v1/agent/maintenance?enable=true"
MAINTAIN_WEB = "/v1/agent/service/maintenance/w1?enable=true"
UNKNOWN = {"AggregatedStatus": "critical", "Service": None, "Checks": None}


async def _view(**statuses: str) -> MemoryNode:
    """Return a node with the services `web` of these IDs, each with a TTL check of that status."""
    view = MemoryNode()
    for id, status in statuses.items():
        check = {"TTL": "10m", "Status": status}
        await fetch_consul(view, "PUT", "/v1/agent/service/register", {"ID": id, "Name": "web", "Check": check})
    return view


@pytest.mark.parametrize(("status", "code"), [("passing", 200), ("warning", 429), ("critical", 503)])
async def test_service_by_id_reports_its_worst_check(status: str, code: int) -> None:
    """The status appears in the HTTP code, the reason header and the body."""
    view = await _view(w1=status)
    answer = await fetch_consul(view, "GET", f"{BY_ID}/w1")
    assert (answer.status, answer.headers["x-consul-reason"]) == (code, status)
    assert answer.headers["content-type"] == "application/json"
    assert answer.json["AggregatedStatus"] == status
    assert answer.json["Service"] == (await fetch_consul(view, "GET", "/v1/agent/services")).json["w1"]
    (check,) = answer.json["Checks"]
    assert (check["CheckID"], check["Status"], check["Type"]) == ("service:w1", status, "")
    assert check["Definition"]["Interval"] == "0s"


@pytest.mark.parametrize("path", [f"{BY_ID}/w1", f"{BY_NAME}/web"])
@pytest.mark.parametrize(
    "how", [{"query": "?format=text"}, {"accept": "text/plain"}, {"accept": "text/plain;q=1, */*"}]
)
async def test_query_or_accept_header_selects_plain_text(path: str, how: dict[str, str]) -> None:
    view = await _view(w1="warning")
    headers = {"Accept": how["accept"]} if "accept" in how else {}
    answer = await fetch_consul(view, "GET", path + how.get("query", ""), headers=headers)
    assert (answer.status, answer.text, answer.headers["content-type"]) == (429, "warning", "text/plain")


@pytest.mark.slow
@pytest.mark.parametrize("query", ["?format=json", "?format=", "?format=TEXT", "?format", ""])
async def test_service_health_defaults_to_json(query: str) -> None:
    answer = await fetch_consul(await _view(w1="passing"), "GET", f"{BY_ID}/w1{query}")
    assert answer.headers["content-type"] == "application/json"
    assert answer.json["AggregatedStatus"] == "passing"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "reason", "shape"),
    [
        (f"{BY_ID}/none", "ServiceId none not found", UNKNOWN),
        (f"{BY_ID}/W1", "ServiceId W1 not found", UNKNOWN),
        (f"{BY_ID}/consul", "ServiceId consul not found", UNKNOWN),
        (f"{BY_NAME}/none", "ServiceName none Not Found", []),
        (f"{BY_NAME}/WEB", "ServiceName WEB Not Found", []),
        (f"{BY_NAME}/consul", "ServiceName consul Not Found", []),
    ],
)
async def test_unknown_service_is_critical(path: str, reason: str, shape: Any) -> None:
    """An unknown service is 404 with the status critical; IDs and names are compared exactly."""
    answer = await fetch_consul(await _view(w1="passing"), "GET", path)
    assert (answer.status, answer.json, answer.headers["x-consul-reason"]) == (404, shape, reason)
    text = await fetch_consul(await _view(w1="passing"), "GET", f"{path}?format=text")
    assert text.status == 404
    assert (text.json if BY_ID in path else text.text) == reason


@pytest.mark.parametrize(
    ("path", "sentence"),
    [(f"{BY_ID}/", "Bad request: Missing serviceID"), (f"{BY_NAME}/", "Bad request: Missing service Name")],
)
async def test_missing_service_id_or_name_returns_500(path: str, sentence: str) -> None:
    """This matches Consul."""
    answer = await fetch_consul(MemoryNode(), "GET", path)
    assert (answer.status, answer.text) == (500, sentence)


@pytest.mark.parametrize(
    ("statuses", "code", "word"),
    [
        ({"w1": "passing", "w2": "passing"}, 200, "passing"),
        ({"w1": "passing", "w2": "warning"}, 429, "warning"),
        ({"w1": "critical", "w2": "warning", "w3": "passing"}, 503, "critical"),
    ],
)
async def test_services_by_name_report_the_worst_instance(statuses: dict[str, str], code: int, word: str) -> None:
    answer = await fetch_consul(await _view(**statuses), "GET", f"{BY_NAME}/web")
    assert (answer.status, answer.headers["x-consul-reason"]) == (code, word)
    assert {one["Service"]["ID"]: one["AggregatedStatus"] for one in answer.json} == statuses


@pytest.mark.parametrize("target", [MAINTAIN_NODE, MAINTAIN_WEB])
async def test_service_under_maintenance(target: str) -> None:
    """Maintenance of the node or of the service is 503, with the word `maintenance` rather than `critical`."""
    view = await _view(w1="critical")
    assert (await fetch_consul(view, "PUT", target)).status == 200
    answer = await fetch_consul(view, "GET", f"{BY_ID}/w1")
    assert (answer.status, answer.json["AggregatedStatus"]) == (503, "maintenance")


async def test_node_check_counts_for_every_service() -> None:
    """A check of the node counts forevery service, also for one without checks; another service's check does not."""
    view = await _view(w1="passing", w2="critical")
    await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "bare"})
    answer = await fetch_consul(view, "GET", f"{BY_ID}/bare")
    assert (answer.status, answer.json["Checks"]) == (200, [])
    assert (await fetch_consul(view, "GET", f"{BY_ID}/w1")).status == 200
    await fetch_consul(view, "PUT", "/v1/agent/check/register", {"Name": "disk", "TTL": "10m", "Status": "warning"})
    answer = await fetch_consul(view, "GET", f"{BY_ID}/bare")
    assert (answer.status, [check["CheckID"] for check in answer.json["Checks"]]) == (429, ["disk"])
    assert (await fetch_consul(view, "GET", f"{BY_ID}/w1")).status == 429


@pytest.mark.parametrize("path", [f"{BY_ID}/w1", f"{BY_NAME}/web", f"{BY_ID}/none"])
async def test_service_health_checks_the_scope_before_existence(path: str) -> None:
    answer = await fetch_consul(await _view(w1="passing"), "GET", path, acl=True)
    assert (answer.status, answer.text) == (403, "Permission denied")


async def test_service_id_with_special_characters() -> None:
    """An ID may contain a slash, and no character of it can end the header that quotes it."""
    view = await _view(**{"a/b": "passing"})
    assert (await fetch_consul(view, "GET", f"{BY_ID}/a/b")).status == 200
    assert (await fetch_consul(view, "GET", f"{BY_ID}/a%2Fb")).status == 200
    answer = await fetch_consul(view, "GET", f"{BY_ID}/x%0Ay%C3%A4")
    assert (answer.status, answer.headers["x-consul-reason"]) == (404, r"ServiceId x\ny? not found")


async def test_service_health_prefix_is_redirected() -> None:
    answer = await fetch_consul(MemoryNode(), "GET", BY_ID)
    assert (answer.status, answer.headers["location"]) == (301, f"{BY_ID}/")


@pytest.mark.slow
async def test_maintenance_check_has_its_type() -> None:
    """The check of a maintenance has the type `maintenance`, and does not count as run by the agent."""
    view = await _view(w1="passing")
    for target in (MAINTAIN_NODE, MAINTAIN_WEB):
        await fetch_consul(view, "PUT", target)
    for path in ("/v1/agent/checks", "/v1/health/node/n1"):
        shapes = (await fetch_consul(view, "GET", path)).json
        shapes = shapes.values() if isinstance(shapes, dict) else shapes
        types = {check["CheckID"]: check["Type"] for check in shapes if check["CheckID"].startswith("_")}
        assert types == {"_node_maintenance": "maintenance", "_service_maintenance:w1": "maintenance"}
    assert (await fetch_consul(view, "GET", "/v1/agent/self")).json["Stats"]["agent"]["check_monitors"] == "0"


@pytest.mark.parametrize(
    ("address", "names"),
    [
        ("10.0.0.1", {"lan_ipv4", "wan_ipv4"}),
        ("2001:db8::1", {"lan_ipv6", "wan_ipv6"}),
        ("::ffff:10.0.0.1", {"lan_ipv4", "wan_ipv4"}),
        ("fe80::1%eth0", set()),
        ("web.example", set()),
        ("", set()),
    ],
)
async def test_service_address_is_tagged_by_its_family(address: str, names: set[str]) -> None:
    """A service whose address is an IP has it under lan_ipvN and wan_ipvN too, with the port; a host name does not."""
    view = MemoryNode()
    await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "web", "Address": address, "Port": 80})
    wanted = {name: {"Address": address, "Port": 80} for name in names}
    agents = (await fetch_consul(view, "GET", "/v1/agent/services")).json["web"]
    (listed,) = (await fetch_consul(view, "GET", "/v1/catalog/service/web")).json
    (entry,) = (await fetch_consul(view, "GET", "/v1/health/service/web")).json
    assert agents.get("TaggedAddresses", {}) == wanted
    assert listed.get("ServiceTaggedAddresses", {}) == wanted
    assert entry["Service"].get("TaggedAddresses", {}) == wanted


async def test_explicit_tagged_address_overrides_the_generated_one() -> None:
    view = MemoryNode()
    given = {"lan_ipv4": {"Address": "192.0.2.7", "Port": 7}, "virtual": {"Address": "192.0.2.8", "Port": 8}}
    service = {"Name": "web", "Address": "10.0.0.1", "Port": 80, "TaggedAddresses": given}
    await fetch_consul(view, "PUT", "/v1/agent/service/register", service)
    found = (await fetch_consul(view, "GET", "/v1/agent/service/web")).json["TaggedAddresses"]
    assert found == {**given, "wan_ipv4": {"Address": "10.0.0.1", "Port": 80}}


@pytest.mark.parametrize(
    ("host", "names"),
    [
        ("127.0.0.1", ["lan", "lan_ipv4", "wan", "wan_ipv4"]),
        ("2001:db8::1", ["lan", "lan_ipv6", "wan", "wan_ipv6"]),
    ],
)
async def test_node_address_is_tagged_by_its_family(host: str, names: list[str]) -> None:
    """Nodes have the same tagged addresses, without a port."""
    view = MemoryNode()
    view.change_member(2, address=Address(host, 4648))
    node = (await fetch_consul(view, "GET", "/v1/catalog/node/n2")).json["Node"]
    assert node["TaggedAddresses"] == dict.fromkeys(names, host)
