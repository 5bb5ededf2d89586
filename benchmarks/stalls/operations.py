"""The valid requests that the search starts from, and their encodings."""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgpack

from shoal.benchmarks.stalls.growth import NESTED, NUMBER, Grower, Growth, Schema

BODY_SIZE_MAX: Final = 1 << 20
HEAD_SIZE_MAX: Final = 63 << 10
"""The request's target, or one header. This leaves 1 KiB for the other lines."""
RPC: Final = "rpc"
SERVICE: Final = "web0"
"""The name of a service and of its TTL check, which the agent has before each operation."""
ENDS_THE_AGENT: Final = ("/v1/cluster/leave", "/v1/agent/leave", "/v1/peers/self")
HEADERS: Final = ("Accept", "Accept-Encoding", "Cache-Control", "Cookie", "If-None-Match", "Origin", "X-Consul-Token")

_TEXT: Final = {"type": "string"}
_TEXTS: Final = {"type": "array", "items": _TEXT}
_TEXT_MAP: Final = {"type": "object", "additionalProperties": _TEXT}
_NESTED_JSON: Final = re.compile(rf'"{NESTED}(\d+)"')


@dataclass(frozen=True, slots=True)
class Operation:
    """A route or an RPC command, with the growths of its request."""

    listener: str
    name: str
    growths: list[Growth]
    encode: Callable[[Any], bytes | None]
    """Returns the bytes to send, or None if they would exceed the listener's limit."""
    has_body: bool


def examples(address: str) -> dict[str, Any]:
    """Return valid values by the name of their schema, where the required fields are not enough."""
    url = f"http://{address}/"
    check = {"Name": f"check{NUMBER}", "HTTP": url, "Interval": "1h"}
    native_check = {"http": url, "interval": "1h", "header": {"Accept": ["a"]}, "notes": "a"}
    return {
        "ServiceRegistration": {"name": SERVICE, "checks": [native_check]},
        "PeerRequest": {"address": address},
        "TokenRequest": {"name": "a", "scopes": ["node:read"]},
        "QueryRequest": {"name": "a", "timeout": "10ms"},
        "MessageRequest": {"to": "n1", "timeout": "10ms"},
        "ConsulCheckBody": check | {"ServiceID": SERVICE},
        "ConsulServiceCheckBody": check,
        "ConsulServiceBody": {"Name": SERVICE},
        "ConsulReportBody": {"Status": "passing"},
        "ConsulWeightsBody": {"Passing": 1},
        "ConsulRegistrationBody": {"Node": "external", "Address": "127.0.0.1"},
        "ConsulExternalServiceBody": {"Service": "db"},
        "ConsulExternalCheckBody": {"Name": f"check{NUMBER}"},
        "ConsulDeregistrationBody": {"Node": "external"},
        "ConsulPlaceBody": {"Node": "external", "Coord": {"Vec": [0.0] * 8}},
    }


# --- HTTP ---------------------------------------------------------------------------------------


def http_operations(
    listener: str, paths: Mapping[str, Mapping[str, Schema]], grower: Grower, address: str
) -> Iterator[Operation]:
    """Yield the operations of an OpenAPI document. A request is an object with a path, a query, headers and a body."""
    for path, methods in paths.items():
        if path in ENDS_THE_AGENT:
            continue
        for method, described in methods.items():
            schema, request = _describe_request(described, grower, address)
            growths = [one for one in grower.growths(schema, request) if _is_sendable(one)]
            if method == "get" and path.endswith("/members"):  # all routes of a listener read these the same way
                growths += _header_growths(grower, request)
            encode = partial(_encode_http, method.upper(), path)
            yield Operation(listener, f"{method.upper()} {path}", growths, encode, "body" in request)


def _describe_request(described: Schema, grower: Grower, address: str) -> tuple[Schema, dict[str, Any]]:
    schemas: dict[str, Any] = {"path": {"properties": {}}, "query": {"properties": {}}}
    request: dict[str, Any] = {"path": {}, "query": {}}
    for parameter in described.get("parameters", ()):
        name = parameter["name"]
        location = parameter["in"]
        if location not in schemas or name == "pretty":
            continue
        is_list = parameter["schema"].get("type") == "array"
        schemas[location]["properties"][name] = _TEXTS if is_list else _TEXT | {"format": name}
        if name == "address":
            request[location][name] = [address] if is_list else address
        elif location == "path":
            request[location][name] = SERVICE
    if "requestBody" in described:
        content, *_ = described["requestBody"]["content"].values()
        schemas["body"] = content["schema"]
        request["body"] = grower.example(content["schema"])
    return {"properties": schemas}, request


def _is_sendable(growth: Growth) -> bool:
    """Return whether HTTP can express a growth: only a body can nest, and only a query can have further keys."""
    if growth.part == "query":
        return growth.shape == "keys"
    return growth.part not in ("", "path")


def _header_growths(grower: Grower, request: dict[str, Any]) -> list[Growth]:
    schema = {"properties": dict.fromkeys(HEADERS, _TEXT)}
    growths = [one for one in grower.growths(schema, {}) if one.part or one.shape == "keys"]
    return [one.inside("headers", lambda grown: request | {"headers": grown}) for one in growths]


def _encode_http(method: str, path: str, request: Mapping[str, Any]) -> bytes | None:
    target = path.format_map({name: quote(text, safe="") for name, text in request["path"].items()})
    if request["query"]:
        target += "?" + urlencode(request["query"], doseq=True).replace(quote(NUMBER), "0")
    headers = "".join(f"{name}: {value}\r\n" for name, value in request.get("headers", {}).items())
    body = request.get("body", "")
    text = body if isinstance(body, str) else json.dumps(body, separators=(",", ":"), ensure_ascii=False)
    text = _NESTED_JSON.sub(lambda found: "[" * int(found[1]) + "]" * int(found[1]), text)
    content = text.replace(NUMBER, "0").encode()
    head = f"{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(content)}\r\n{headers}\r\n".encode()
    return head + content if len(head) <= HEAD_SIZE_MAX and len(content) <= BODY_SIZE_MAX else None


# --- RPC ----------------------------------------------------------------------------------------


def rpc_bodies(address: str) -> dict[str, dict[str, Any]]:
    """Return a valid body, with every field that can grow, for each command that has a body."""
    key = {"Key": "a"}
    return {
        "handshake": {"Version": 1},
        "auth": {"AuthKey": "a"},
        "members-filtered": {"Name": "a", "Status": "alive", "Tags": {}},
        "join": {"Existing": [address]},
        "force-leave": {"Node": "a"},
        "tags": {"Tags": {}, "DeleteTags": []},
        "event": {"Name": "a", "Payload": "a"},
        "get-coordinate": {"Node": "a"},
        "install-key": key,
        "use-key": key,
        "remove-key": key,
        "stream": {"Type": "user"},
        "monitor": {"LogLevel": "err"},
        "stop": {"Stop": 1},
        "query": {"Name": "a", "Payload": "a", "FilterNodes": [], "FilterTags": {}, "Timeout": 10_000_000},
        "respond": {"ID": 1, "Payload": "a"},
    }


def rpc_operations(grower: Grower, address: str) -> Iterator[Operation]:
    """Yield the RPC's commands."""
    for command, body in rpc_bodies(address).items():
        schema = {"properties": {name: _TEXT_MAP for name, value in body.items() if isinstance(value, dict)}}
        growths = [one for one in grower.growths(schema, body) if one.shape != "nesting"]
        if command == "stream":
            growths.append(Growth("Type", "items", lambda count: {"Type": ",".join(["user:a"] * count)}))
        yield Operation(RPC, command, growths, partial(_encode_rpc, command), has_body=True)


def _encode_rpc(command: str, body: object) -> bytes | None:
    content: bytes = msgpack.packb(body)
    header: bytes = msgpack.packb({"Command": command, "Seq": 1})
    return header + content if len(content) <= BODY_SIZE_MAX else None


# --- sizes --------------------------------------------------------------------------------------


def encode_sizes(operation: Operation, growth: Growth) -> Iterator[tuple[int, bytes]]:
    """Yield counts and their requests, in ascending order. The last is close to the largest that fits."""
    for count in growth.sizes:
        if (data := operation.encode(growth.build(count))) is not None:
            yield count, data
    small, large = (operation.encode(growth.build(count)) or b"" for count in (100, 200))
    unit_size = max(1.0, (len(large) - len(small)) / 100)
    is_in_body = operation.listener == RPC or growth.part.startswith("body")
    count = int((BODY_SIZE_MAX if is_in_body else HEAD_SIZE_MAX) * 0.99 / unit_size)
    while count:
        if (data := operation.encode(growth.build(count))) is not None:
            yield count, data
            return
        count = count * 9 // 10
