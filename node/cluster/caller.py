"""Streams to addresses that join or invite, and their results."""

import logging
from collections.abc import Callable

import trio

from shoal.node.cluster.attempt import Attempt
from shoal.node.process.log import log_event
from shoal.node.transport.connection import name_peer
from shoal.node.transport.driver import Driver
from shoal.node.transport.resolver import is_own_host
from shoal.node.transport.tcp import StreamServer
from shoal.protocol.address import Address
from shoal.protocol.swim.effects import Effect, JoinEnded

Begin = Callable[[float, Address], tuple[int, list[Effect]]]
"""`Engine.join` or `Engine.invite`."""

_log = logging.getLogger("shoal.node")


class Caller:
    """Dials for one Node, which passes each `JoinEnded` on."""

    def __init__(self, driver: Driver, streams: StreamServer) -> None:
        self._driver = driver
        self._streams = streams
        self._calls: dict[int, tuple[trio.Event, list[JoinEnded]]] = {}
        """By stream."""
        driver.subscribe(self._on_join_ended, JoinEnded)

    @property
    def _own_address(self) -> Address:
        return self._driver.engine.local.profile.address

    def is_own_address(self, address: Address) -> bool:
        """Return whether an address is this node's, as bound or as advertised."""
        return address in (self._own_address, self._driver.datagrams.address)

    async def join(self, address: Address) -> Attempt:
        """Join through the node at an address; cancelled, it ends the stream."""
        return await self._call(address, self._driver.engine.join)

    async def invite(self, address: Address) -> Attempt:
        """Invite the node at an address to join; cancelled, it ends the stream."""
        return await self._call(address, self._driver.engine.invite)

    async def _call(self, address: Address, begin: Begin) -> Attempt:
        if self.is_own_address(address):
            return Attempt(is_self=True, reason=f"{address} is this node itself")
        await trio.lowlevel.checkpoint_if_cancelled()  # a join that was cancelled by a leave would undo that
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
        """Return whether this node would listen at an address if it were bound to all of this machine's."""
        return address.port == self._own_address.port and is_own_host(address.host)

    def _on_join_ended(self, ended: JoinEnded) -> None:
        """Pass the result of a stream to the task that waits for it."""
        waiting = self._calls.get(ended.stream)
        if waiting is not None:
            waiting[1].append(ended)
            waiting[0].set()
