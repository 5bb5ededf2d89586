"""`AsyncClient`, which runs the methods of `Client` in worker threads so that the two cannot drift apart."""

import os
import sys
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Mapping
from functools import partial, wraps
from pathlib import Path
from typing import Concatenate, ParamSpec, Self, TypedDict, TypeVar, Unpack

from shoal.node.client.exchange import DEFAULT_URL, Params
from shoal.node.client.http import Client, ClusterEvent, ClusterEvents, E, MemberEvent

P = ParamSpec("P")
T = TypeVar("T")


class Options(TypedDict, total=False):
    """The keyword arguments of `Client`."""

    token: str
    timeout_s: float
    ca_file: Path | None
    client_cert: Path | None
    client_key: Path | None


async def run_in_thread(work: Callable[[], T]) -> T:
    """Call a function in a worker thread of the running event loop, which may be Trio or asyncio."""
    trio = sys.modules.get("trio")
    if trio is not None and trio.lowlevel.in_trio_task():
        done: T = await trio.to_thread.run_sync(work, abandon_on_cancel=True)
        return done
    import asyncio

    return await asyncio.to_thread(work)


def _in_thread(
    method: Callable[Concatenate[Client, P], T],
) -> Callable[Concatenate["AsyncClient", P], Coroutine[object, None, T]]:
    @wraps(method)
    async def run(self: "AsyncClient", /, *args: P.args, **keywords: P.kwargs) -> T:
        return await run_in_thread(partial(method, self.client, *args, **keywords))

    return run


class AsyncClient:
    """An async version of `Client`, with the same arguments, methods and exceptions. It works on asyncio and Trio.

    Await each method, and iterate over events with `async for`:

        async with aclosing(AsyncClient().member_events()) as events:
            async for event in events:
                print(event.index, event.change)

    Each request runs in a worker thread. If you cancel one, the thread is abandoned and ends when the request completes
    or times out, so the request may still take effect.
    """

    def __init__(self, url: str = DEFAULT_URL, **options: Unpack[Options]) -> None:
        self.client = Client(url, **options)

    @classmethod
    def from_environ(cls, environ: Mapping[str, str] = os.environ) -> Self:
        """The async version of `Client.from_environ`."""
        instance = cls()
        instance.client = Client.from_environ(environ)
        return instance

    async def request(
        self,
        method: str,
        path: str,
        params: Params = (),
        body: object = None,
        *,
        answer: type[T],
        timeout_s: float = 0.0,
    ) -> T:
        """The async version of `Client.request`."""
        send = partial(self.client.request, method, path, params, body, answer=answer, timeout_s=timeout_s)
        return await run_in_thread(send)

    def member_events(self, index: int | None = None) -> AsyncGenerator[MemberEvent]:
        """The async version of `Client.member_events`."""
        return _iterate(self.client.member_events(index))

    def watch(self, index: int | None = None, *, kinds: str | Iterable[str] = "member") -> AsyncGenerator[ClusterEvent]:
        """The async version of `Client.watch`."""
        return _iterate(self.client.watch(index, kinds=kinds))

    identity = _in_thread(Client.identity)
    members = _in_thread(Client.members)
    history = _in_thread(Client.history)
    explain = _in_thread(Client.explain)
    force_leave = _in_thread(Client.force_leave)
    leave = _in_thread(Client.leave)
    tags = _in_thread(Client.tags)
    change_tags = _in_thread(Client.change_tags)
    maintenance = _in_thread(Client.maintenance)
    set_maintenance = _in_thread(Client.set_maintenance)
    health = _in_thread(Client.health)
    metrics = _in_thread(Client.metrics)
    services = _in_thread(Client.services)
    instances = _in_thread(Client.instances)
    keys = _in_thread(Client.keys)
    add_key = _in_thread(Client.add_key)
    use_key = _in_thread(Client.use_key)
    retire_key = _in_thread(Client.retire_key)
    rotate = _in_thread(Client.rotate)
    revocations = _in_thread(Client.revocations)
    revoke = _in_thread(Client.revoke)
    tokens = _in_thread(Client.tokens)
    create_token = _in_thread(Client.create_token)
    revoke_token = _in_thread(Client.revoke_token)


async def _iterate(events: ClusterEvents[E]) -> AsyncGenerator[E]:
    try:
        while (event := await run_in_thread(partial(next, events, None))) is not None:
            yield event
    finally:
        events.close()  # releases the thread that may be waiting for an event
