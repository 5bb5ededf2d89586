"""The directory of an embedded node. The node ends with the program, so its services need no heartbeat."""

import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

import trio

from shoal.api.dns.names import ServiceName
from shoal.api.facade.lookup import as_in_dns
from shoal.discovery.directory import NotStored, Registration, Watch
from shoal.discovery.endpoint import Endpoint, Weighted
from shoal.embedding.cluster import BaseCluster
from shoal.embedding.instance import Instance, InstanceWatch, look_up
from shoal.embedding.trio_node import Node
from shoal.node.node import NodeEnded
from shoal.node.storage.error import StoreError
from shoal.node.view.completeness import CatalogUnavailable
from shoal.protocol.error import InvalidRequest

CLOSE_WITHIN_S = 5.0
"""How long a thread may go on waiting for a change after its watch was closed."""
STOPPED = "the node has stopped"


class NodeDirectory:
    """See `Directory`."""

    def __init__(self, source: BaseCluster | Node) -> None:
        if not isinstance(source, BaseCluster | Node):
            raise TypeError(f"expected a Cluster, a Node, a Client or an AsyncClient, not {type(source).__name__}")
        self._source = source

    @contextmanager
    def watch(self, name: ServiceName) -> Iterator[Watch]:
        closed = threading.Event()
        yield Watch(self._lists(name, closed), closed.set)

    def own_host(self) -> str:
        async def read(node: Node) -> str:
            return node.local.address.host

        return self._call(read)

    def is_local(self) -> bool:
        return True

    def register(self, registration: Registration) -> None:
        name, port, fields = registration
        self._call(lambda node: node._register(name, port, {**fields, "is_temporary": True}))

    def renew(self, registration: Registration) -> None:
        """Do nothing, since the registration lasts as long as the node."""

    def deregister(self, service_id: str) -> None:
        with suppress(_NodeStopped):  # which has ended the registration
            self._call(lambda node: node.deregister(service_id))

    def _lists(self, name: ServiceName, closed: threading.Event) -> Iterator[Weighted]:
        watch = self._call(partial(_open_watch, name))
        while not closed.is_set():
            if (instances := self._call(partial(_next_list, watch))) is not None:
                yield [(Endpoint(one.host, one.port), one.service.weight_when(one.status)) for one in instances]

    def _call[T](self, function: Callable[[Node], Awaitable[T]]) -> T:
        source = self._source
        try:
            if isinstance(source, BaseCluster):
                return source._bridge.submit(function).result()
            source._lifetime.require_open()
            return trio.from_thread.run(function, source, trio_token=source._trio_token)
        except NodeEnded as error:
            raise _NodeStopped(str(error)) from error
        except trio.RunFinishedError, trio.Cancelled:  # the loop has ended, before or during the call
            raise _NodeStopped(STOPPED) from None
        except StoreError as error:
            raise NotStored(str(error)) from error
        except (CatalogUnavailable, InvalidRequest) as error:
            raise ConnectionError(str(error)) from error


class _NodeStopped(ConnectionError):
    """The node has not started, or has ended."""


async def _open_watch(name: ServiceName, node: Node) -> InstanceWatch:
    tags = [name.tag] if name.tag else []
    lookup = as_in_dns(node.facade, name.service, tags, name.datacenter, fails_over=name.fails_over)
    await look_up(node.facade, lookup)  # a watch would withhold an uncertain list without saying why
    return InstanceWatch(node.facade, lookup)


async def _next_list(watch: InstanceWatch, _: Node) -> list[Instance] | None:
    with trio.move_on_after(CLOSE_WITHIN_S):
        async for instances in watch:
            return instances
        raise NodeEnded(STOPPED)
    return None
