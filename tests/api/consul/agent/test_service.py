"""Services of the node: registered in every spelling, listed, deregistered."""

from functools import reduce
from operator import getitem
from typing import Any

import pytest

from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from tests.api.consul.agent.paths import PATHS, REGISTER
from tests.api.http_client import ADMIN, fetch_consul
from tests.api.memory_node import ADMIN_ID, ADMIN_TOKEN, MemoryNode
from tests.api.observe import definitions, snapshot

PAGE_BODY = {
    "ID": "redis1",
    "Name": "redis",
    "Tags": ["master", "v1"],
    "Address": "127.0.0.1",
    "Port": 8000,
    "EnableTagOverride": False,
    "Check": {
        "DeregisterCriticalServiceAfter": "90m",
        "Script": "/usr/local/bin/check_redis.py",
        "HTTP": "http://localhost:5000/health",
        "Interval": "10s",
        "TTL": "15s",
    },
}


async def test_register_accepts_the_example_from_the_consul_docs() -> None:
    """It specifies several kinds of check, and the TTL wins."""
    view = MemoryNode()
    answer = await fetch_consul(view, "PUT", REGISTER, PAGE_BODY)
    assert (answer.status, answer.body) == (200, b"")
    [check] = definitions(view).values()
    assert (check.ttl_s, check.deregister_after_s, check.http, check.args) == (15, 5_400, "", ())
    wanted = Service("redis1", "redis", ("master", "v1"), "127.0.0.1", 8_000)
    assert view.services.services() == {"redis1": wanted}


async def test_register_then_list() -> None:
    """A registered service is listed immediately, with empty values instead of null."""
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web"})
    assert (await fetch_consul(view, "GET", "/v1/agent/services")).json == {
        "web": {
            "ID": "web",
            "Service": "web",
            "Tags": [],
            "Meta": {},
            "Port": 0,
            "Address": "",
            "Weights": {"Passing": 1, "Warning": 1},
            "EnableTagOverride": False,
        }
    }


@pytest.mark.parametrize(
    ("path", "steps", "key"),
    [
        ("/v1/agent/services", ("web",), "TaggedAddresses"),
        ("/v1/agent/service/web", (), "TaggedAddresses"),
        ("/v1/catalog/service/web", (0,), "ServiceTaggedAddresses"),
        ("/v1/catalog/node/n1", ("Services", "web"), "TaggedAddresses"),
        ("/v1/health/service/web", (0, "Service"), "TaggedAddresses"),
    ],
)
async def test_registered_tagged_addresses_are_shown(path: str, steps: tuple[Any, ...], key: str) -> None:
    """Registered tagged addresses are on every route that shows the service, and can be used in a filter."""
    view = MemoryNode()

    async def shown() -> Any:
        return reduce(getitem, steps, (await fetch_consul(view, "GET", path)).json)

    await fetch_consul(view, "PUT", REGISTER, {"Name": "web"})
    assert key not in await shown()
    where = {"lan": {"Address": "10.0.0.1", "Port": 80}, "wan": {"Address": "198.18.0.1", "Port": 0}}
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "TaggedAddresses": where})
    assert (await shown())[key] == where
    filtered = await fetch_consul(view, "GET", "/v1/agent/services?filter=TaggedAddresses.lan.Port%20==%2080")
    assert set(filtered.json) == {"web"}


@pytest.mark.parametrize(
    "body",
    [
        {"name": "web", "id": "w", "port": 80, "enabletagoverride": True, "check": {"ttl": "10s"}},
        {"NAME": "web", "ID": "w", "PORT": 80.0, "enable_tag_override": True, "checks": [{"TTL": 10_000_000_000}]},
        {"Name": "web", "Id": "w", "Port": 80, "EnableTagOverride": True, "Check": {"Ttl": "10s"}, "Tags": None},
        {"Name": "web", "ID": "w", "Port": 80, "EnableTagOverride": True, "Check": {"TTL": "10s"}, "Kind": "", "#": 1},
        {
            "Name": "web",
            "ID": "w",
            "Port": 80,
            "EnableTagOverride": True,
            "Address": None,
            "Token": None,
            "Check": {"TTL": "10s", "Interval": None, "HTTP": None, "Args": None},
            "Checks": None,
        },
    ],
)
async def test_register_spellings(body: dict[str, object]) -> None:
    """Keys in any case, numbers for durations, null and comments: all register the same service."""
    view = MemoryNode()
    assert (await fetch_consul(view, "PUT", REGISTER, body)).status == 200
    wanted = Service("w", "web", (), "", 80, enable_tag_override=True)
    assert view.services.services() == {"w": wanted}
    assert definitions(view) == {
        "service:w": CheckDefinition("service:w", "Service 'web' check", service_id="w", ttl_s=10)
    }


@pytest.mark.parametrize("content_type", [None, "application/json", "application/x-www-form-urlencoded", "text/plain"])
async def test_register_ignores_the_content_type(content_type: str | None) -> None:
    view = MemoryNode()
    headers = {"Content-Type": content_type} if content_type else {}
    assert (await fetch_consul(view, "PUT", REGISTER, {"Name": "web"}, headers)).status == 200
    assert "web" in view.services.services()


async def test_register_with_all_fields() -> None:
    """Meta keeps its keys as they are, weights and tags are read, and `Check` comes before `Checks`, as in Consul."""
    view = MemoryNode()
    body = {
        "name": "web",
        "meta": {"Some_Key": "v", "none": None},
        "weights": {"passing": 10, "Warning": 0},
        "tags": ["a", "b"],
        "check": {"tcp": "localhost:22", "interval": "5s", "timeout": "2s", "status": "passing", "notes": "n"},
        "checks": [{"http": "http://x/", "interval": "1m", "CheckID": "mine", "Name": "My check"}],
        "tagged_addresses": {"lan": {"address": "1.2.3.4", "port": 1}, "Elsewhere_4": {"Address": "x"}, "none": None},
    }
    await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "Check": {"CheckID": "replaced", "TTL": "1s"}})
    assert (await fetch_consul(view, "PUT", f"{REGISTER}?replace-existing-checks=true", body)).status == 200
    [service] = view.services.services().values()
    assert (service.id, service.meta, service.weights, service.tags) == (
        "web",
        (("Some_Key", "v"), ("none", "")),
        (10, 0),
        ("a", "b"),
    )
    assert service.tagged_addresses == (("Elsewhere_4", "x", 0), ("lan", "1.2.3.4", 1), ("none", "", 0))
    assert set(view.catalog.local_checks()) == {"mine", "service:web:1"}
    listed = (await fetch_consul(view, "GET", "/v1/agent/checks")).json
    assert listed["mine"]["Name"] == "My check"
    assert listed["service:web:1"]["Status"] == "passing"


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        ({}, "Missing service name"),
        ({"Name": ""}, "Missing service name"),
        ({"Name": None}, "Missing service name"),
        ({"Name": "w", "Address": "0.0.0.0"}, "Invalid service address"),
        ({"Name": "w", "Address": "::"}, "Invalid service address"),
        (
            {"Name": "w", "Check": {"TTL": "1s", "Status": "bad"}},
            "Status for checks must 'passing', 'warning', 'critical'",
        ),
        (
            {"Name": "w", "Check": {"HTTP": "http://x"}},
            "Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks",
        ),
        ({"Name": "w", "Checks": [{}]}, "Invalid check: TTL must be > 0 for TTL checks"),
        ({"Name": "w", "Port": 65_536}, "Invalid service port 65536: must be 0 to 65535"),
        ({"Name": "w", "Port": -1}, "Invalid service port -1: must be 0 to 65535"),
        (
            {"Name": "w", "Weights": {"Passing": 0}},
            "Invalid Weights: Passing must be greater than 0",
        ),
        ({"Name": "w", "TaggedAddresses": {"lan": {"Port": 65_536}}}, "Invalid service port 65536: must be 0 to 65535"),
        (
            {"Name": "w", "TaggedAddresses": {"lan": "10.0.0.1"}},
            'Request decode failed: taggedaddresses must be a map of objects, but the value of "lan" is a string',
        ),
        (
            {"Name": "w", "TaggedAddresses": {"lan": {"Address": 1}}},
            "Request decode failed: address must be a string, not a number",
        ),
        ({"Name": "consul"}, 'The service ID "consul" is reserved for this node'),
        ({"Name": 5}, "Request decode failed: name must be a string, not a number"),
        ({"Name": "w", "Tags": "a"}, "Request decode failed: tags must be a list of strings, not a string"),
        ({"Name": "w", "Port": "80"}, "Request decode failed: port must be a whole number, not a string"),
        ({"Name": "w", "Port": 1.5}, "Request decode failed: port must be a whole number, not 1.5"),
        ({"Name": "w", "Port": True}, "Request decode failed: port must be a whole number, not a boolean"),
        ({"Name": "w", "Check": []}, "Request decode failed: check must be an object, not a list"),
        (
            {"Name": "w", "Meta": {"a": 1}},
            'Request decode failed: meta must be a map of strings, but the value of "a" is a number',
        ),
        (
            {"Name": "w", "Check": {"TTL": "15"}},
            'Request decode failed: time: missing unit in duration "15"',
        ),
        ({"Name": "w", "Check": {"TTL": 1e300}}, "Request decode failed: ttl exceeds the maximum duration"),
        ([], "Request decode failed: the body must be an object, not a list"),
        (b"", "Request decode failed: EOF"),
        (b"{", "Request decode failed: the body is not JSON"),
        (b'{"Name":"\xff"}', "Request decode failed: name must be valid UTF-8"),
        (b'{"Name":' + b"[" * 100_000, "Request decode failed: the body is nested too deeply"),
    ],
)
async def test_malformed_service_is_rejected_with_the_consul_message(body: object, sentence: str) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch_consul(view, "PUT", REGISTER, body)
    assert (answer.status, answer.text) == (400, sentence)
    assert snapshot(view) == before


async def test_register_ignores_an_empty_check() -> None:
    """An empty check object, which some clients send, registers no check."""
    view = MemoryNode()
    assert (await fetch_consul(view, "PUT", REGISTER, {"Name": "w", "Check": {"TTL": "", "HTTP": None}})).status == 200
    assert view.catalog.local_checks() == {}


async def test_register_reports_node_errors() -> None:
    """A script check is 400 while scripts are disabled, and a failed disk write is 500."""
    view = MemoryNode()
    body = {"Name": "w", "Check": {"Args": ["true"], "Interval": "1s"}}
    answer = await fetch_consul(view, "PUT", REGISTER, body)
    assert (answer.status, answer.text.startswith("Scripts are disabled on this agent")) == (400, True)
    view.fill_disk()
    answer = await fetch_consul(view, "PUT", REGISTER, {"Name": "w"})
    assert (answer.status, "state.db cannot be written: the disk is full" in answer.text) == (500, True)


@pytest.mark.parametrize("acl", [False, True], ids=["open", "acl"])
async def test_register_stores_the_token_id_without_exposing_it(acl: bool) -> None:
    view = MemoryNode()
    secret = "secret-of-mine"
    for path, body in (
        ("service/register", {"Name": "w", "Token": secret}),
        ("check/register", {"Name": "c", "TTL": "9s", "Token": secret}),
        ("service/maintenance/w?enable=1", None),
        ("maintenance?enable=1", None),
    ):
        answer = await fetch_consul(view, "PUT", f"/v1/agent/{path}", body, headers=ADMIN, acl=acl)
        assert answer.status == 200
    stored = "\n".join(view.store._connection.iterdump())
    assert stored.count(f"'{ADMIN_ID}'") == (4 if acl else 0)
    assert secret not in stored
    assert ADMIN_TOKEN not in stored
    for path in ("agent/services", "agent/checks", "agent/service/w", "catalog/node/n1", "health/node/n1"):
        answer = await fetch_consul(view, "GET", f"/v1/{path}", headers=ADMIN, acl=acl)
        assert ADMIN_ID not in answer.text


@pytest.mark.parametrize("method", ["GET", "PUT"])
@pytest.mark.parametrize(("sent", "id"), PATHS)
async def test_deregister_decodes_the_id_once(method: str, sent: str, id: str) -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {"Name": "w", "ID": id, "Check": {"TTL": "1s"}})
    answer = await fetch_consul(view, method, f"/v1/agent/service/deregister/{sent}")
    assert (answer.status, answer.body) == (200, b"")
    assert view.services.services() == {}
    assert view.catalog.local_checks() == {}


@pytest.mark.slow
async def test_deregister_unknown_missing_and_builtin_service() -> None:
    """An unknown service is 200, a missing ID 500, and the node's own service cannot be removed."""
    for path, status, text in (
        ("nobody", 200, ""),
        ("", 500, "ServiceID missing"),
        ("consul", 500, "Deregistering the consul service is not allowed"),
        ("%ff", 400, "the path is not percent-encoded UTF-8"),
    ):
        answer = await fetch_consul(MemoryNode(), "PUT", f"/v1/agent/service/deregister/{path}")
        assert (answer.status, answer.text) == (status, text)


async def test_deregister_id_may_contain_the_replacement_character() -> None:
    view = MemoryNode()
    assert (await fetch_consul(view, "PUT", REGISTER, {"Name": "\ufffd"})).status == 200
    assert (await fetch_consul(view, "PUT", "/v1/agent/service/deregister/%EF%BF%BD")).status == 200
    assert view.services.services() == {}


async def test_list_filter() -> None:
    view = MemoryNode()
    for name, tags in (("web", ["v1"]), ("db", [])):
        await fetch_consul(view, "PUT", REGISTER, {"Name": name, "Tags": tags})
    answer = await fetch_consul(view, "GET", "/v1/agent/services?filter=Service%20==%20web%20and%20v1%20in%20Tags")
    assert set(answer.json) == {"web"}
    answer = await fetch_consul(view, "GET", "/v1/agent/services?filter=Service%20~%20web")
    assert answer.status == 500
