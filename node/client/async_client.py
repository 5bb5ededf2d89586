"""The client of an agent for asyncio and Trio.

    async with aclosing(AsyncClient().member_events()) as events:
        async for event in events:
            print(event.index, event.change)

Each request is made by `Client` in a worker thread of the running loop. One that is cancelled is abandoned: whether it
had an effect is not known, and its thread ends with the request's time limit at the latest.
"""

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
    """The keywords of `Client`."""

    token: str
    timeout_s: float
    ca_file: Path | None
    client_cert: Path | None
    client_key: Path | None


async def run_in_thread(work: Callable[[], T]) -> T:
    """Call a function in a worker thread of the running loop, Trio's or asyncio's."""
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
    """The agent at one URL: `Client`, with each method awaited, and `async for` over the events."""

    def __init__(self, url: str = DEFAULT_URL, **options: Unpack[Options]) -> None:
        self.client = Client(url, **options)

    @classmethod
    def from_environ(cls, environ: Mapping[str, str] = os.environ) -> Self:
        """Return the client that the command line uses without options; as `Client.from_environ`."""
        made = cls()
        made.client = Client.from_environ(environ)
        return made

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
        """Make a request, and decode the JSON of the answer as a type; as `Client.request`."""
        asked = partial(self.client.request, method, path, params, body, answer=answer, timeout_s=timeout_s)
        return await run_in_thread(asked)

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
