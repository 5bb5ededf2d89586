"""A minimal client of Shoal's HTTP API. A general HTTP library would cost more CPU than the agents it measures."""

import re
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable
from typing import Any

from msgspec import json

from shoal.benchmarks.compare.cluster import ProductCluster
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.messaging.client import NAME, QUERY_TIMEOUT_S, AgentClient, Connection, OnDelivery

CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)")
RETRY_AFTER = re.compile(rb"\r\nretry-after: *(\d+)")


class ShoalClient(AgentClient):
    """A stream of events, a stream of queries, and one keep-alive connection for requests."""

    def __init__(self, cluster: ProductCluster, name: str, on_delivery: OnDelivery) -> None:
        super().__init__(cluster, name, on_delivery)
        self._connection: Connection | None = None
        self._requests: deque[bytes] = deque()
        """The first one is in flight. There is at most one per event or query that the stage is waiting for."""
        self._buffer = b""
        self._streams = [
            EventStream(cluster, name, self._encode("GET", path, version="1.0"), self._on_record)
            for path in (f"events?kind=user&name={NAME}", f"queries?name={NAME}")
        ]

    @property
    def is_ready(self) -> bool:
        return not self._requests and all(stream.has_started for stream in self._streams)

    def fire(self, payload: bytes) -> None:
        self._post("user-events", {"name": NAME, "payload": b64encode(payload).decode()})

    def query(self, payload: bytes) -> None:
        body = {"name": NAME, "payload": b64encode(payload).decode(), "timeout": f"{QUERY_TIMEOUT_S}s"}
        EventStream(self._cluster, self.name, self._encode("POST", "queries", body, version="1.0"), self._on_record)

    def _on_record(self, record: dict[str, Any]) -> None:
        match record.get("event"):
            case "user-event":
                self._on_delivery(self.name, b64decode(record["payload"]))
            case "query":
                self._post(f"queries/{record['id']}/response", {"payload": record["payload"]})
            case "response":
                self._on_delivery(record["member"], b64decode(record["payload"]))

    def _encode(self, method: str, path: str, body: object = None, *, version: str = "1.1") -> bytes:
        host, port = self._cluster.api_address(self.name)
        content = b"" if body is None else json.encode(body)
        return (
            f"{method} /v1/cluster/{path} HTTP/{version}\r\nHost: {host}:{port}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n\r\n"
        ).encode() + content

    def _post(self, path: str, body: object) -> None:
        self._requests.append(self._encode("POST", path, body))
        if len(self._requests) == 1:
            self._send_next()

    def _send_next(self) -> None:
        if self._connection is None or not self._connection.is_open:
            self._connection = Connection(self._cluster, self.name, self._receive)
        self._connection.send(self._requests[0])

    def _receive(self, data: bytes) -> None:
        self._buffer += data
        head, separator, body = self._buffer.partition(b"\r\n\r\n")
        head = head.lower()
        length = CONTENT_LENGTH.search(head)
        if not separator or (length and len(body) < int(length[1])):
            return
        self._buffer = b""
        if b"\r\nconnection: close" in head:
            self._connection = None
        if head[9:12] == b"429" and (retry_after := RETRY_AFTER.search(head)):
            self._cluster.log_reader.read_for(int(retry_after[1]))
        elif head[9:10] == b"2":
            self._requests.popleft()
        else:
            raise _rejection(self.name, head, body)
        if self._requests:
            self._send_next()


class EventStream:
    """A response of server-sent events. The request uses HTTP/1.0, so the body is not chunked."""

    def __init__(
        self, cluster: ProductCluster, name: str, request: bytes, on_record: Callable[[dict[str, Any]], None]
    ) -> None:
        self.has_started = False
        """Whether the response's head and the start of its body have arrived."""
        self._name = name
        self._on_record = on_record
        self._buffer = b""
        Connection(cluster, name, self._receive).send(request)

    def _receive(self, data: bytes) -> None:
        self._buffer += data
        if not self.has_started:
            head, _, body = self._buffer.partition(b"\r\n\r\n")
            if not body:
                return
            if head[9:12] != b"200":
                raise _rejection(self._name, head, body)
            self.has_started, self._buffer = True, body
        *lines, self._buffer = self._buffer.split(b"\n")
        for line in lines:
            if line.startswith(b"data:"):
                self._on_record(json.decode(line[5:]))


def _rejection(name: str, head: bytes, body: bytes) -> ClusterBroke:
    return ClusterBroke(
        f"{name} rejected a request with {head[9:12].decode()}: {body[:300].decode(errors='replace').strip()}"
    )
