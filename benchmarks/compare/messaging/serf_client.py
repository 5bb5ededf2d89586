"""A client of Serf's RPC: msgpack values back to back, each request and reply a header and an optional body."""

from itertools import count
from typing import Any

import msgpack

from shoal.benchmarks.compare.cluster import ProductCluster
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.messaging.client import NAME, QUERY_TIMEOUT_S, AgentClient, Connection, OnDelivery


class SerfClient(AgentClient):
    """One RPC connection, which carries the stream and all requests."""

    def __init__(self, cluster: ProductCluster, name: str, on_delivery: OnDelivery) -> None:
        super().__init__(cluster, name, on_delivery)
        self._unpacker = msgpack.Unpacker()
        self._sequence = count(1)
        self._pending: set[int] = set()
        self._connection = Connection(cluster, name, self._receive)
        self._request("handshake", {"Version": 1})
        self._request("stream", {"Type": f"user:{NAME},query:{NAME}"})

    @property
    def is_ready(self) -> bool:
        return not self._pending

    def fire(self, payload: bytes) -> None:
        self._request("event", {"Name": NAME, "Payload": payload, "Coalesce": False})

    def query(self, payload: bytes) -> None:
        self._request(
            "query", {"Name": NAME, "Payload": payload, "RequestAck": True, "Timeout": QUERY_TIMEOUT_S * 10**9}
        )

    def _request(self, command: str, body: dict[str, Any]) -> None:
        number = next(self._sequence)
        self._pending.add(number)
        self._connection.send(msgpack.packb({"Command": command, "Seq": number}) + msgpack.packb(body))

    def _receive(self, data: bytes) -> None:
        self._unpacker.feed(data)
        for value in self._unpacker:
            if "Seq" in value:
                if value["Error"]:
                    raise ClusterBroke(f"{self.name} rejected a request: {value['Error']}")
                self._pending.discard(value["Seq"])
            elif value.get("Event") == "user":
                self._on_delivery(self.name, value["Payload"])
            elif value.get("Event") == "query":
                self._request("respond", {"ID": value["ID"], "Payload": value["Payload"]})
            elif value.get("Type") == "response" and value["From"]:  # Serf sends empty records as a query ends
                self._on_delivery(value["From"], value["Payload"])
