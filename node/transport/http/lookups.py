"""Name lookups for checks and webhooks, which must not delay anything else when the name servers go silent.

The system's resolver blocks a thread until it gives up, even after its caller has timed out. Trio takes those threads
from a pool of 40, which also starts programs and reads the configuration. A few checks that each abandon a lookup per
run would soon fill it, and then even `localhost` could not be resolved.

Here, the threads are outside that pool, and callers share the newest lookup of a name until it is overdue. Its query
may then be lost, and glibc waits five seconds before it sends another, which would fail several runs of a check. So the
next caller repeats the lookup. Repeats have limits of their own, beyond which callers share the overdue lookup.

Nothing is cached. Trio's hook for a resolver applies to the whole run, so the lookups of an embedding program are
passed through. The `Resolver` of seeds does not suit checks: once its few threads hang, every name waits for them.
"""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from math import inf
from typing import Any, Final

import trio

from shoal.node.transport.resolver import look_up

LOOKUPS_MAX: Final = 512
"""Names that may be waiting for a name server at once, each in a thread. A lookup of one more fails."""
OVERDUE_S: Final = 0.5
"""Below the shortest interval of a check, so that no run waits for the query of an earlier one."""
LOOKUPS_PER_NAME_MAX: Final = 4
"""Enough for three lost queries in a row. A name that never resolves must leave repeats for the others."""
REPEATS_MAX: Final = 128
"""Threads for all names together, beyond the first of each. In an outage, every lookup is overdue."""
LOCALHOST: Final = b"localhost"
"""It needs no name server, so it is exempt from `LOOKUPS_MAX`."""

_Key = tuple[bytes | None, int, int, int, int]
"""The arguments of `getaddrinfo`, except for the port."""

_uses_own_resolver: ContextVar[bool] = ContextVar("shoal-isolated-lookups", default=False)


@contextmanager
def isolated_lookups() -> Iterator[None]:
    """Isolate the lookups that Trio makes in this block, unless the program has installed a resolver of its own."""
    installed = trio.socket.set_custom_hostname_resolver(None)
    trio.socket.set_custom_hostname_resolver(installed or _Resolver())
    token = _uses_own_resolver.set(True)
    try:
        yield
    finally:
        _uses_own_resolver.reset(token)


class _Lookup:
    """One call of the system's resolver."""

    def __init__(self) -> None:
        self.overdue_at = trio.current_time() + OVERDUE_S
        self.ended = trio.Event()
        self.found: list[Any] = []
        self.error: Exception | None = None


class _Resolver(trio.abc.HostnameResolver):
    """There is one for each Trio run."""

    def __init__(self) -> None:
        self._pending: dict[_Key, list[_Lookup]] = {}
        """The lookups under way for each name, oldest first. No list is empty."""
        self._threads = trio.CapacityLimiter(inf)

    async def getaddrinfo(
        self,
        host: bytes | None,
        port: bytes | str | int | None,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> list[Any]:
        if not _uses_own_resolver.get():
            ask = partial(socket.getaddrinfo, host, port, family, type, proto, flags)
            return await trio.to_thread.run_sync(ask, abandon_on_cancel=True)
        key = (host, family, type, proto, flags)
        lookup = self._share(key) or self._start(key)
        await lookup.ended.wait()
        if lookup.error is not None:
            raise lookup.error
        return [(*kind, (address[0], port, *address[2:])) for *kind, address in lookup.found]

    async def getnameinfo(self, sockaddr: tuple[str, int] | tuple[str, int, int, int], flags: int) -> tuple[str, str]:
        return await trio.to_thread.run_sync(socket.getnameinfo, sockaddr, flags, abandon_on_cancel=True)

    def _share(self, key: _Key) -> _Lookup | None:
        """Return the lookup that a caller should wait for, or None if it should start one."""
        lookups = self._pending.get(key)
        if lookups is None:
            return None
        newest = lookups[-1]
        is_overdue = trio.current_time() >= newest.overdue_at
        return None if is_overdue and self._may_repeat(lookups) else newest

    def _may_repeat(self, lookups: list[_Lookup]) -> bool:
        repeat_count = sum(len(of_name) - 1 for of_name in self._pending.values())
        return len(lookups) < LOOKUPS_PER_NAME_MAX and repeat_count < REPEATS_MAX

    def _start(self, key: _Key) -> _Lookup:
        is_limited = key not in self._pending and key[0] != LOCALHOST
        if is_limited and len(self._pending) >= LOOKUPS_MAX:
            raise socket.gaierror(socket.EAI_AGAIN, "Too many lookups are waiting for a name server")
        lookup = _Lookup()
        self._pending.setdefault(key, []).append(lookup)
        # It outlives its callers, so it belongs to no nursery of theirs.
        trio.lowlevel.spawn_system_task(self._run, key, lookup)
        return lookup

    async def _run(self, key: _Key, lookup: _Lookup) -> None:
        host, family, kind, proto, flags = key
        try:
            lookup.found = await look_up(host, 0, self._threads, family=family, type=kind, proto=proto, flags=flags)
        except Exception as error:  # the callers raise it; in a system task it would end the run
            lookup.error = error
        self._pending[key].remove(lookup)
        if not self._pending[key]:
            del self._pending[key]
        lookup.ended.set()
