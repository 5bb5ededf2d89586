"""Picks instances by their DNS names, for any client library."""

import asyncio
import time
import weakref
from collections.abc import Iterable, Iterator
from functools import lru_cache, partial
from typing import Self

import sniffio
import trio

from shoal.discovery.directory import Source
from shoal.discovery.endpoint import Endpoint
from shoal.discovery.follower import Follower
from shoal.discovery.names import DOMAINS, read_host
from shoal.discovery.opening import open_directory
from shoal.discovery.per_name import NAMES_MAX, PerName
from shoal.node.arguments import as_texts

FIRST_LIST_S = 5.0
POLL_S = 0.005
"""How often a caller looks for an expected list. Tasks that waited in threads could exhaust their loop's pool."""


class Picker:
    """Balances connections over the instances of names such as `web.service.consul` and `db.query.consul`.

    The first use of a name starts to watch it, so later picks read only memory. While the agent restarts, the last list
    stays in use. Any thread or task may call the methods.

    Args:
        source: A `Cluster`, a Trio `Node`, a `Client` or an `AsyncClient`.
        domains: The domains of the names, if the agents use `--dns-domain`.
    """

    def __init__(self, source: Source, *, domains: Iterable[str] = DOMAINS) -> None:
        self._directory = open_directory(source)
        self._domains = tuple(domain.lower().strip(".") for domain in as_texts("domains", domains))
        self._read = lru_cache(NAMES_MAX)(partial(read_host, domains=self._domains))
        self._followers: PerName[Follower] = PerName(Follower.close)
        weakref.finalize(self, self._followers.clear).atexit = False

    def pick(self, name: str, timeout: float = FIRST_LIST_S) -> Iterator[Endpoint]:
        """Return a name's endpoints in the order in which to try them: spread by weight, and the avoided ones last.

        It waits up to `timeout` seconds for the first list, and briefly if the last instance has only just gone.

        Raises:
            NoInstance: it has no healthy instance, or its instances are unknown.
            ValueError: it is not a `service` or `query` name.
        """
        return self._find(name, timeout).balancer.candidates()

    async def apick(self, name: str, timeout: float = FIRST_LIST_S) -> Iterator[Endpoint]:  # noqa: ASYNC109
        """Like `pick`, for asyncio and Trio."""
        return (await self._find_async(name, timeout)).balancer.candidates()

    def avoid(self, endpoint: Endpoint) -> None:
        """Report a failed connection, so that the endpoint is picked last for ten seconds."""
        for follower in self._followers.values():
            follower.balancer.avoid(endpoint)

    def handles(self, name: str) -> bool:
        """Return whether a host is a `service` or `query` name in one of the domains."""
        return self._read(name) is not None

    def close(self) -> None:
        """Stop watching. A later pick starts again."""
        self._followers.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _find(self, name: str, timeout_s: float) -> Follower:
        follower = self._followers.get(name, self._follow)
        deadline = time.monotonic() + timeout_s
        while follower.is_settling and time.monotonic() < deadline:
            time.sleep(POLL_S)
        return _require_instances(follower)

    async def _find_async(self, name: str, timeout_s: float) -> Follower:
        follower = self._followers.get(name, self._follow)
        deadline = time.monotonic() + timeout_s
        while follower.is_settling and time.monotonic() < deadline:
            await _sleep(POLL_S)
        return _require_instances(follower)

    def _follow(self, host: str) -> Follower:
        name = self._read(host)
        if name is None:
            raise ValueError(f"{host!r} is not a name such as web.service.{self._domains[0]}")
        return Follower(self._directory, host, name)


def _require_instances(follower: Follower) -> Follower:
    if not follower.balancer:
        raise follower.explain_absence()
    return follower


async def _sleep(seconds: float) -> None:
    if sniffio.current_async_library() == "trio":
        await trio.sleep(seconds)
    else:
        await asyncio.sleep(seconds)
