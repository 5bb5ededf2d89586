"""Requests with the zero values that Go clients send, and what a real Consul 1.8.7 lists after each.

zero_values.json has Consul's results. `python -m tests.clients.ask_zero_values` records them again.
"""

import json
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

TABLE: Final = Path(__file__).with_suffix(".json")

Send = Callable[[str, str, Any], Awaitable[tuple[int, bytes]]]
"""Takes a method, a path below /v1 and a body, and returns the status and the body of the response."""

TEXT, NUMBER, FLAG, LIST, OBJECT, DURATION = ("",), (0,), (False,), ([], None), ({}, None), ("0s", 0)
DEFINITION: Final = {
    **dict.fromkeys(("HTTP", "Method", "Body", "TCP"), TEXT),
    **dict.fromkeys(("Interval", "Timeout", "DeregisterCriticalServiceAfter"), DURATION),
    "Header": OBJECT,
    "TLSSkipVerify": FLAG,
}
AGENT_CHECK: Final = {
    **DEFINITION,
    **dict.fromkeys(("Name", "Notes", "Status", "GRPC", "Shell", "DockerContainerID"), TEXT),
    **dict.fromkeys(("AliasNode", "AliasService"), TEXT),
    **dict.fromkeys(("SuccessBeforePassing", "FailuresBeforeCritical"), NUMBER),
    "TTL": DURATION,
    "ScriptArgs": LIST,
    "GRPCUseTLS": FLAG,
}
SERVICE: Final = {
    **dict.fromkeys(("ID", "Kind", "Address"), TEXT),
    **dict.fromkeys(("Meta", "TaggedAddresses", "Connect"), OBJECT),
    "Port": NUMBER,
    "Tags": LIST,
    "EnableTagOverride": FLAG,
    "Proxy": ({}, {"MeshGateway": {}, "Expose": {}}),
    "Weights": (*OBJECT, *({"Passing": passing, "Warning": warning} for passing, warning in ((0, 0), (0, 3), (2, 0)))),
}
AGENT_SERVICE: Final = {
    **SERVICE,
    "Check": (*OBJECT, {"Interval": "0s", "Timeout": "0s", "DeregisterCriticalServiceAfter": "0s"}),
    "Checks": (*LIST, [{}], [{"TTL": "0s"}]),
}
EXTERNAL_CHECK: Final = {
    **dict.fromkeys(("Node", "CheckID", "Status", "Notes", "Output", "ServiceID", "ServiceName", "Type"), TEXT),
    **dict.fromkeys(("CreateIndex", "ModifyIndex"), NUMBER),
    "ServiceTags": LIST,
    "Definition": ({}, {key: values[-1] for key, values in DEFINITION.items()}),
}
EXTERNAL_NODE: Final = {
    **dict.fromkeys(("ID", "Node", "Address", "Datacenter"), TEXT),
    **dict.fromkeys(("TaggedAddresses", "NodeMeta"), OBJECT),
    **dict.fromkeys(("Service", "Check"), (None,)),
    "SkipNodeUpdate": FLAG,
    "Checks": LIST,
}
DEREGISTRATION: Final = dict.fromkeys(("Node", "Address", "Datacenter", "ServiceID", "CheckID"), TEXT)

EXTERNAL: Final = {
    "Node": "x",
    "Address": "192.0.2.1",
    "Service": {"Service": "s", "Port": 1},
    "Check": {"CheckID": "c", "Name": "c", "Status": "passing", "Definition": {}},
}
LOCAL: Final = {"Name": "s", "Port": 1, "Check": {"TTL": "1h"}}

IGNORED_KEYS: Final = ("CreateIndex", "ModifyIndex", "Proxy", "Connect")
"""Indexes differ between runs, and Shoal omits the empty settings of the service mesh."""
NULLABLE_KEYS: Final = ("Meta", "TaggedAddresses")
"""Consul's catalog returns null where Shoal returns {}. A Go client reads the same entries from either."""


class Case(NamedTuple):
    """A request in which one field has a zero value."""

    name: str
    route: str
    body: dict[str, Any]


def cases() -> Iterator[Case]:
    """Yield a request for each zero value of each field."""
    for route, body, path, fields in (
        ("agent/service/register", LOCAL, (), AGENT_SERVICE),
        ("agent/service/register", LOCAL, ("Check",), AGENT_CHECK | {"CheckID": TEXT}),
        ("agent/check/register", {"Name": "c", "TTL": "1h"}, (), AGENT_CHECK | {"ID": TEXT, "ServiceID": TEXT}),
        ("catalog/register", EXTERNAL, (), EXTERNAL_NODE),
        ("catalog/register", EXTERNAL, ("Service",), SERVICE | {"CreateIndex": NUMBER, "ModifyIndex": NUMBER}),
        ("catalog/register", EXTERNAL, ("Check",), EXTERNAL_CHECK),
        ("catalog/register", EXTERNAL, ("Check", "Definition"), DEFINITION),
        ("catalog/deregister", {"Node": "x"}, (), DEREGISTRATION),
    ):
        for key, values in fields.items():
            for value in values:
                name = f"{route} {'.'.join((*path, key))}={json.dumps(value)}"
                yield Case(name, route, _with_value(body, (*path, key), value))


async def run_case(send: Send, case: Case) -> list[Any]:
    """Send a request to an agent named n1. Return its status and the resulting lists, and remove what it registered."""
    if case.route == "catalog/deregister":
        await send("PUT", "catalog/register", EXTERNAL)
    status, _ = await send("PUT", case.route, case.body)
    lists = (
        ("agent/services", "agent/checks") if case.route.startswith("agent") else ("catalog/node/x", "health/node/x")
    )
    listed = [json.loads((await send("GET", route, None))[1], object_hook=_comparable) for route in lists]
    if case.route.startswith("agent"):
        await send("PUT", "agent/service/deregister/s", None)
        await send("PUT", "agent/check/deregister/c", None)
    else:
        await send("PUT", "catalog/deregister", {"Node": "x"})
    return [status, *listed]


def read_table() -> dict[str, list[Any]]:
    """Return Consul's results by the name of the case."""
    return {name: group["result"] for group in json.loads(TABLE.read_text()) for name in group["cases"]}


def write_table(results: dict[str, list[Any]]) -> None:
    """Write each distinct result once, with the names of its cases."""
    groups: dict[str, list[str]] = {}
    for name, result in results.items():
        groups.setdefault(json.dumps(result, sort_keys=True), []).append(name)
    rows = [f'{{"result": {result},\n"cases": {json.dumps(names, indent=1)}}}' for result, names in groups.items()]
    TABLE.write_text("[\n" + ",\n".join(rows) + "\n]\n")


def _with_value(body: dict[str, Any], path: tuple[str, ...], value: Any) -> dict[str, Any]:
    key, *rest = path
    return body | {key: _with_value(body[key], tuple(rest), value) if rest else value}


def _comparable(fields: dict[str, Any]) -> dict[str, Any]:
    kept = {key: value for key, value in fields.items() if key not in IGNORED_KEYS}
    return kept | {key: kept[key] or {} for key in NULLABLE_KEYS if key in kept}
