"""An attempt to join through a name: one address after the other, beginning with those tried longest ago."""

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import trio

from shoal.node.deprecation import warn_deprecated
from shoal.protocol.address import Address
from shoal.protocol.refusal import Refusal
from shoal.protocol.ulid import MemberId

ADDRESSES_MAX = 16
"""Addresses of one name that one attempt tries; the next attempt begins with the others."""
HEAD_START_S = 1.0
"""How long an attempt waits for an address before it tries the next one as well. A live member answers within
milliseconds; an address without a machine is silent for 10 s, and a name can have a dozen of those."""
TRIED_MAX = 8_192
"""Addresses whose last attempt is kept: two names with as many as a DNS answer holds."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """The result for one address, or for a name."""

    peer: MemberId | None = None
    refusal: Refusal | None = None
    reason: str = ""
    is_self: bool = False
    """Whether it led back to this node, and, for a name, to no other."""
    is_vacant: bool = False
    """Whether it is this machine's address with this node's port, and nothing listens there."""
    met: MemberId | None = None
    """The peer that proved its identity there, even if the join failed."""
    was_live: bool = False
    """Whether that peer was a live member before."""
    datagrams_reach: bool = True
    """False if the peer admitted this node over TCP but could not reach it over UDP."""

    @property
    def joined(self) -> bool:
        """Whether another node answered, and admitted this one."""
        return self.peer is not None

    @property
    def own_echo(self) -> bool:
        """Deprecated name for `is_self`."""
        warn_deprecated("Attempt.own_echo", "Attempt.is_self")
        return self.is_self

    @property
    def is_telling(self) -> bool:
        """Whether a Shoal node was at the address, whatever its response. Deprecated."""
        warn_deprecated("Attempt.is_telling", "Attempt.joined, is_self and refusal")
        return self.joined or self.is_self or self.refusal is not None


Join = Callable[[Address], Awaitable[Attempt]]


class Dialler:
    """Joins through names, and keeps what it tried, so that a live address among many dead ones is reached."""

    def __init__(self, join: Join) -> None:
        self._join = join
        self._tried_at: OrderedDict[Address, float] = OrderedDict()
        """In order of time, the one tried longest ago first."""

    def choose(self, addresses: Sequence[Address]) -> list[Address]:
        """Return the addresses to try next: those never tried, then those tried longest ago."""
        order = {address: place for place, address in enumerate(self._tried_at)}
        return sorted(addresses, key=lambda address: order.get(address, -1))[:ADDRESSES_MAX]

    def not_tried_for(self, duration_s: float, addresses: Sequence[Address]) -> list[Address]:
        """Return the addresses that were not tried within the last `duration_s` seconds."""
        since = trio.current_time() - duration_s
        return [address for address in addresses if self._tried_at.get(address, float("-inf")) <= since]

    def note(self, address: Address) -> None:
        """Note that an address is tried now."""
        self._tried_at.pop(address, None)
        self._tried_at[address] = trio.current_time()
        if len(self._tried_at) > TRIED_MAX:
            self._tried_at.popitem(last=False)

    async def try_name(self, name: str, addresses: Sequence[Address]) -> Attempt:
        """Join through the first address of a name that admits this node; its own address is skipped."""
        attempts: list[Attempt] = []
        chosen = self.choose(addresses)

        async def run(address: Address, ended: trio.Event) -> None:
            attempt = await self._join(address)
            attempts.append(attempt)
            ended.set()
            if attempt.joined:
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for address in chosen:
                self.note(address)
                ended = trio.Event()
                nursery.start_soon(run, address, ended)
                with trio.move_on_after(HEAD_START_S):
                    await ended.wait()
                if any(attempt.joined for attempt in attempts):
                    break
        return _summarize(name, attempts, is_complete=len(chosen) == len(addresses))


def _summarize(name: str, attempts: Sequence[Attempt], *, is_complete: bool) -> Attempt:
    """Return the result for the name: a success, else the reason why there was none.

    A refusal is the name's only if all that were tried refused: else one of them may still admit this node. Of several
    refusals the least final counts.
    """
    for attempt in attempts:
        if attempt.joined:
            return attempt
    others = [attempt for attempt in attempts if not attempt.is_self]
    if len(others) < len(attempts):  # this machine's other addresses, to which this node is not bound
        others = [attempt for attempt in others if not attempt.is_vacant]
    if not others:
        is_alone = is_complete and bool(attempts)
        reason = f"{name} is this node itself" if is_alone else f"{name} has no address"
        return Attempt(is_self=is_alone, reason=reason)
    refused = [(attempt.refusal.finality, attempt) for attempt in others if attempt.refusal is not None]
    if len(refused) == len(others):
        return min(refused, key=lambda pair: pair[0])[1]
    return Attempt(reason=refused[-1][1].reason if refused else others[-1].reason)
