"""Outgoing joins and invitations.

`Caller` makes one attempt at one address. `Dialer` builds on it to join through a DNS name, which may have many
addresses, most of them dead. It staggers its attempts as Happy Eyeballs does (RFC 8305), and starts with the least
recently tried addresses so that repeated attempts eventually reach a live one.
"""

import logging
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence

import trio

from shoal.node.cluster.attempt import Attempt
from shoal.node.process.log import log_event
from shoal.node.transport.connection import name_peer
from shoal.node.transport.driver import Driver
from shoal.node.transport.resolver import is_own_host
from shoal.node.transport.tcp import StreamServer
from shoal.protocol.address import Address
from shoal.protocol.bounded import put_bounded
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Finality
from shoal.protocol.swim.effects import Effect, JoinEnded

ADDRESSES_MAX = 16
"""Addresses of one name that a single attempt tries. The next attempt starts with the others."""
HEAD_START_S = 1.0
"""How long to wait for one address before also trying the next. A live member responds within milliseconds, but an
address without a host takes 10 s to time out."""
TRIED_MAX = 8_192
"""Addresses whose last attempt is remembered: enough for two names with full DNS responses."""
RETRY_FIRST_S = 0.2
"""The first retry is quick, because nodes that start together often dial before the seed is listening."""
CLEAR_REFUSALS_MAX = 3
"""Cleartext rejections by one seed after which an interactive join gives up. That takes under a second."""

Join = Callable[[Address], Awaitable[Attempt]]

_log = logging.getLogger("shoal.node")


class Caller:
    """Turns the engine's joins and invitations into awaitable calls. Canceling a call closes its stream."""

    def __init__(self, driver: Driver, streams: StreamServer) -> None:
        self._driver = driver
        self._streams = streams
        self._calls: dict[int, tuple[trio.Event, list[JoinEnded]]] = {}
        driver.subscribe(self._on_join_ended, JoinEnded)

    @property
    def _own_address(self) -> Address:
        return self._driver.engine.local.profile.address

    def is_own_address(self, address: Address) -> bool:
        """Return whether an address is this node's, as bound or as advertised."""
        return address in (self._own_address, self._driver.datagrams.address)

    async def join(self, address: Address) -> Attempt:
        """Join through the node at an address."""
        return await self._call(address, self._driver.engine.join)

    async def invite(self, address: Address) -> Attempt:
        """Invite the node at an address to join."""
        return await self._call(address, self._driver.engine.invite)

    async def _call(self, address: Address, begin: Callable[[float, Address], tuple[int, list[Effect]]]) -> Attempt:
        if self.is_own_address(address):
            return Attempt(is_self=True, reason=f"{address} is this node itself")
        await trio.lowlevel.checkpoint_if_cancelled()  # starting a join that a leave has canceled would undo the leave
        stream, effects = begin(self._driver.now, address)
        done, results = self._calls[stream] = (trio.Event(), [])
        try:
            self._driver.perform(effects)
            await done.wait()
        finally:
            del self._calls[stream]
            if not done.is_set():
                self._streams.cancel_dial(stream)
        ended = results[0]
        reason = name_peer(address, ended.reason or (ended.refusal.sentence if ended.refusal else ""))
        log_event(_log, logging.DEBUG, "join", address=address, result="joined" if ended.peer else reason)
        return Attempt(
            peer=ended.peer,
            refusal=ended.refusal,
            reason=reason,
            is_self=ended.own_echo,
            is_vacant=ended.met is None and ended.refusal is None and self._could_be_own(address),
            met=ended.met,
            was_live=ended.was_live,
            datagrams_reach=ended.datagrams_reach,
        )

    def _could_be_own(self, address: Address) -> bool:
        """Return whether the address would be ours if this node were bound to all interfaces."""
        try:
            return address.port == self._own_address.port and is_own_host(address.host)
        except OSError:  # a shortage, which has probably failed the dial too
            return False

    def _on_join_ended(self, ended: JoinEnded) -> None:
        waiting = self._calls.get(ended.stream)
        if waiting is not None:
            waiting[1].append(ended)
            waiting[0].set()


class Dialer:
    """Joins through names, and remembers when it last tried each address."""

    def __init__(
        self,
        resolve: Callable[[str], Awaitable[list[Address]]],
        join: Join,
        is_own_address: Callable[[Address], bool] = lambda _: False,
    ) -> None:
        self.resolve = resolve
        self.join = join
        self._is_own_address = is_own_address
        self._echoed: OrderedDict[Address, None] = OrderedDict()
        """The addresses at which a join has reached this node itself."""
        self._tried_at: OrderedDict[Address, float] = OrderedDict()
        """Least recently tried first."""

    def is_self(self, address: Address) -> bool:
        """Return whether an address is known to lead to this node."""
        return self._is_own_address(address) or address in self._echoed

    def choose(self, addresses: Sequence[Address]) -> list[Address]:
        """Return the addresses to try next: those never tried, then those tried longest ago."""
        order = {address: position for position, address in enumerate(self._tried_at)}
        return sorted(addresses, key=lambda address: order.get(address, -1))[:ADDRESSES_MAX]

    def not_tried_for(self, duration_s: float, addresses: Sequence[Address]) -> list[Address]:
        """Return the addresses that were not tried within the last `duration_s` seconds."""
        since = trio.current_time() - duration_s
        return [address for address in addresses if self._tried_at.get(address, float("-inf")) <= since]

    def record_attempt(self, address: Address) -> None:
        """Record that an address is being tried now."""
        put_bounded(self._tried_at, address, trio.current_time(), TRIED_MAX, refresh=True)

    async def try_seed(self, seed: str) -> Attempt:
        """Resolve a name and join through it. A cleartext rejection may be forged, so it is retried twice."""
        pause_s = RETRY_FIRST_S
        for count in range(1, CLEAR_REFUSALS_MAX + 1):
            try:
                attempt = await self.try_name(seed, await self.resolve(seed))
            except InvalidRequest as error:
                await (
                    trio.lowlevel.checkpoint()
                )  # a malformed seed fails without waiting, and a list may have thousands
                return Attempt(reason=str(error))
            if attempt.refusal is None or attempt.refusal.finality > Finality.WATCHED or count == CLEAR_REFUSALS_MAX:
                break
            await trio.sleep(pause_s)
            pause_s *= 2
        return attempt

    async def try_name(
        self, name: str, addresses: Sequence[Address], on_result: Callable[[Address, Attempt], None] = lambda *_: None
    ) -> Attempt:
        """Join through the first address of a name that admits this node. `on_result` gets each result at once."""
        attempts: list[Attempt] = []
        chosen = self.choose(addresses)

        async def run(address: Address, ended: trio.Event) -> None:
            attempts.append(attempt := await self.join(address))
            ended.set()
            on_result(address, attempt)
            if attempt.is_self:
                put_bounded(self._echoed, address, None, ADDRESSES_MAX)
            if attempt.joined:
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for address in chosen:
                self.record_attempt(address)
                ended = trio.Event()
                nursery.start_soon(run, address, ended)
                with trio.move_on_after(HEAD_START_S):
                    await ended.wait()
                if any(attempt.joined for attempt in attempts):
                    break
        return _summarize(name, attempts, is_complete=len(chosen) == len(addresses))


def _summarize(name: str, attempts: Sequence[Attempt], *, is_complete: bool) -> Attempt:
    """Combine the results for the addresses of a name: a success if there was one, otherwise the best explanation.

    The name counts as a rejection only if every address rejected us, and then the least permanent rejection is
    reported.
    """
    for attempt in attempts:
        if attempt.joined:
            return attempt
    others = [attempt for attempt in attempts if not attempt.is_self]
    if len(others) < len(attempts):  # this machine's other addresses, to which this node is not bound
        others = [attempt for attempt in others if not attempt.is_vacant]
    if not others:
        is_alone = is_complete and bool(attempts)
        reason = f"{name} is this node itself" if is_alone else f"{name} did not resolve to any address"
        return Attempt(is_self=is_alone, reason=reason)
    refused = [(attempt.refusal.finality, attempt) for attempt in others if attempt.refusal is not None]
    if len(refused) == len(others):
        return min(refused, key=lambda pair: pair[0])[1]
    return Attempt(reason=refused[-1][1].reason if refused else others[-1].reason)
