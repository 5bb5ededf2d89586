"""The directory of a local agent. The agent outlives the program, so a TTL check shows that the program runs."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from urllib.parse import urlsplit

from shoal.api.dns.names import ServiceName
from shoal.api.native.answers import InstanceAnswer, InstancesAnswer
from shoal.client.error import NOT_STORED, ClientError, RefusedError
from shoal.client.exchange import segment
from shoal.client.http import Client
from shoal.client.service_watch import watch_instances
from shoal.discovery.directory import AccessDenied, NotStored, Registration, Watch
from shoal.discovery.endpoint import Endpoint, Weighted
from shoal.node.arguments import as_list
from shoal.node.transport.resolver import is_own_host
from shoal.protocol.address import split_host_port

PROCESS_CHECK = {
    "name": "The process is running",
    "ttl": "6s",
    "status": "passing",
    "deregister_critical_service_after": "1m",
}
"""A killed process turns critical about as soon as an embedded node would fail."""


class AgentDirectory:
    """See `Directory`."""

    def __init__(self, client: Client) -> None:
        self._client = client

    @contextmanager
    def watch(self, name: ServiceName) -> Iterator[Watch]:
        path = f"/v1/cluster/services/{segment(name.service)}"
        params = [("resolve_in", name.datacenter)]
        if name.tag:
            params.append(("tag", name.tag))
        if name.fails_over:
            params.append(("failover", "true"))
        with _translating_errors():
            first = self._client.request("GET", path, params, answer=InstancesAnswer)
            with watch_instances(self._client, path, params, first, reconnects=False) as stream:
                yield Watch(map(_weigh, stream), stream.close)

    def own_host(self) -> str:
        with _translating_errors():
            host, _ = split_host_port(self._client.identity()["address"])
        return host

    def is_local(self) -> bool:
        try:
            resolved = socket.getaddrinfo(urlsplit(self._client.url).hostname, None, type=socket.SOCK_STREAM)
            return any(is_own_host(str(address[0])) for *_, address in resolved)
        except OSError as error:
            raise ConnectionError(f"cannot resolve the host name in {self._client.url}: {error}") from error

    def register(self, registration: Registration) -> None:
        name, port, fields = registration
        checks = [*as_list(fields.get("checks")), PROCESS_CHECK]
        with _translating_errors():
            self._client._register(name, port, {**fields, "checks": checks})

    def renew(self, registration: Registration) -> None:
        with _translating_errors():
            try:
                self._client.heartbeat(registration.fields["id"])
            except RefusedError as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
                self.register(registration)

    def deregister(self, service_id: str) -> None:
        with _translating_errors():
            try:
                self._client.deregister(service_id)
            except RefusedError as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise


def _weigh(instances: list[InstanceAnswer]) -> Weighted:
    return [(Endpoint(one["address"], one["port"]), one["weight"]) for one in instances]


@contextmanager
def _translating_errors() -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        if isinstance(error, RefusedError) and error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            raise AccessDenied(str(error)) from error
        if isinstance(error, RefusedError) and error.code == NOT_STORED:
            raise NotStored(str(error)) from error
        raise ConnectionError(str(error)) from error
