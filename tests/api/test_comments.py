"""A definition with comments has the same result as one without, in every interface."""

import json

import pytest

from shoal.api.facade import Facade
from shoal.embedding.registration import register
from shoal.node.config.service_file import read_service_file
from tests.api.http_client import ADMIN, fetch, fetch_consul
from tests.api.memory_node import MemoryNode

COMMENTS = {"_address": "10.9.0.77", "_port": 9, "_status": "passing", "_tcp": "h:1", "__warning": 7, "#": "x"}
DATA = ("meta", "nodemeta", "header")
FIELDS = {
    "meta": {"_address": "data"},
    "weights": {"passing": 2},
    "tagged_addresses": {"lan": {"address": "h"}},
}
CHECK = {"name": "up", "http": "http://127.0.0.1:1/", "interval": "1m", "header": {"_x": ["data"]}}
SERVICE = {"name": "web", **FIELDS, "checks": [CHECK]}
EXTERNAL = {
    "node": "db1",
    "address": "h",
    "nodemeta": {"_address": "data"},
    "tagged_addresses": {"lan": "h"},
    "service": {"service": "web", **FIELDS},
    "check": {"name": "up", "service_id": "web", "definition": {"http": "http://h/", "header": {"_x": ["data"]}}},
}


def commented(value):
    """Add comments to every object whose keys are not data."""
    if isinstance(value, list):
        return list(map(commented, value))
    if isinstance(value, dict):
        return {key: item if key in DATA else commented(item) for key, item in value.items()} | COMMENTS
    return value


async def through_consul(node, change):
    body = change(SERVICE | {"check": {}, "ports": [{}]})
    assert (await fetch_consul(node, "PUT", "/v1/agent/service/register", body, ADMIN)).status == 200


async def through_catalog(node, change):
    assert (await fetch_consul(node, "PUT", "/v1/catalog/register", change(EXTERNAL), ADMIN)).status == 200


async def through_native(node, change):
    body = {key: value for key, value in change(SERVICE).items() if key in SERVICE}
    assert (await fetch(node, "PUT", "/v1/cluster/registrations", ADMIN, json.dumps(body).encode())).status == 200


async def through_python(node, change):
    await register(Facade(node.node), "web", 0, change(SERVICE))


@pytest.mark.parametrize("send", [through_consul, through_catalog, through_native, through_python])
async def test_comments_have_no_effect_and_data_is_kept(send, caplog):
    results = []
    for change in (dict, commented):
        node = MemoryNode()
        await send(node, change)
        [entry] = (await fetch_consul(node, "GET", "/v1/health/service/web")).json
        listed = [one | {"CreateIndex": 0, "ModifyIndex": 0} for one in (entry["Service"], *entry["Checks"])]
        results.append((entry["Node"]["TaggedAddresses"], listed))
    assert results[0] == results[1]
    assert entry["Service"]["Meta"] == {"_address": "data"}
    if send is through_catalog:
        assert entry["Node"]["Meta"]["_address"] == "data"
        assert entry["Checks"][0]["Definition"]["Header"] == {"_x": ["data"]}
        assert "tagged_addresses._address" in caplog.text


@pytest.mark.parametrize(
    ("suffix", "text"),
    [
        ("json", '{"service": {"name": "web", "_address": "h", "check": {"_ttl": "1s"}}}'),
        ("hcl", 'service {\n name = "web"\n _address = "h"\n check {\n _ttl = "1s"\n }\n}'),
        ("toml", '[[service]]\nname = "web"\n_address = "h"\n[service.check]\n_ttl = "1s"'),
    ],
)
def test_comments_in_a_file_cause_only_warnings(tmp_path, suffix, text):
    file = tmp_path / f"web.{suffix}"
    file.write_text(text)
    services, warnings = read_service_file(file)
    assert services == [{"name": "web", "checks": []}]
    assert [key for key in ("_address", "_ttl") if key not in "".join(warnings)] == []
