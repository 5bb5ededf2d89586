"""The sender's side: reaches a dial-only member through the gateways that its address names.

A gateway that holds the member's link uses it directly, even before the member's record names that gateway.

A record can name any member as a gateway, and that member can advertise any address. So that the two cannot aim traffic
at a third party, a gateway gets only a few envelopes until it has proven its address (`members.address_proof`).
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from shoal.node.runtime.shortage import find_shortage
from shoal.node.transport.driver import Driver
from shoal.node.transport.gateways.gateway import Gateway, no_route
from shoal.node.transport.gateways.link import BROKEN
from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.framing import encode_frame
from shoal.protocol.wire.link import EXITED, SPLICE_REQUEST, SPLICED

HEAD_START_SHARE = 0.5
"""How long the first gateway has before the second is asked too, as a fraction of the probe timeout."""

UNPROVEN_BURST = 8
"""Envelopes to the unproven gateways at one IP address, each with a challenge. After that, one per probe interval."""

type Connect = Callable[[Address, float], Awaitable[trio.SocketStream]]


class Routes:
    """Sends datagrams and opens streams to the addresses that are not dialable."""

    def __init__(self, driver: Driver, gateway: Gateway, connect: Connect) -> None:
        self._driver = driver
        self._context = driver.engine.context
        self._gateway = gateway
        self._connect = connect
        self._unproven = Budget(self._context.settings.probe_interval_s, UNPROVEN_BURST)
        driver.send_through_gateways = self._send

    def _locate(self, gateway: MemberId) -> Address | None:
        """Return a gateway's address, or None unless it is another member that can be dialed."""
        address = self._context.address(gateway)
        return address if gateway != self._context.own_id and address is not None and address.is_dialable else None

    def _wrap(self, gateway: MemberId, to: MemberId, datagram: bytes | None) -> bytes:
        """Return an envelope. Raises MalformedMessage if the gateway's key is invalid or no longer known."""
        return self._driver.cipher.wrap(gateway, self._context.public_key(gateway) or b"", to, datagram)

    def _send(self, to: MemberId, address: Address, datagram: bytes) -> None:
        self._gateway.deliver(to, datagram)
        for gateway in address.gateways:
            if (at := self._locate(gateway)) is not None and self._may_send(gateway, at):
                with suppress(MalformedMessage):
                    self._driver.datagrams.send(self._wrap(gateway, to, datagram), at)

    def _may_send(self, gateway: MemberId, address: Address) -> bool:
        """Return whether a gateway may get an envelope, and challenge it if its address is unproven."""
        gossip = self._driver.engine.gossip
        if gossip.proofs.is_proven(gateway, address):
            return True
        if not self._unproven.take(self._driver.now, address.host):
            return False
        gossip.challenge(self._driver.now, gateway)
        self._driver.perform(self._context.drain())
        return True

    def _choose(self, to: MemberId, address: Address) -> list[MemberId]:
        """Return the gateways to ask, in order. Those that are down are a last resort."""
        own = [self._context.own_id] if self._gateway.serves(to) else []
        live = list(filter(self._context.membership.is_live, address.gateways))
        self._context.rng.shuffle(live)  # a gateway that only pretends to splice must not get every retry
        return list(dict.fromkeys((*own, *(live or address.gateways))))

    async def dial(self, to: MemberId, address: Address, timeout_s: float) -> trio.SocketStream:
        """Open a stream through the first gateway that works.

        Raises:
            OSError: none does. It is a ConnectionRefusedError if all of them have seen the member exit.
        """
        gateways = self._choose(to, address)
        streams: list[trio.SocketStream] = []
        witnesses: list[MemberId] = []
        errors: list[Exception] = []

        async def attempt(gateway: MemberId, has_failed: trio.Event) -> None:
            try:
                if (stream := await self._request(gateway, to, timeout_s)) is None:
                    witnesses.append(gateway)
                else:
                    streams.append(stream)
                    nursery.cancel_scope.cancel()
            except BROKEN as error:
                errors.append(error)
            has_failed.set()

        try:
            with trio.move_on_after(timeout_s):
                async with trio.open_nursery() as nursery:
                    for gateway in gateways:
                        nursery.start_soon(attempt, gateway, has_failed := trio.Event())
                        with trio.move_on_after(HEAD_START_SHARE * self._context.settings.probe_timeout_s):
                            await has_failed.wait()
            if streams:
                return streams.pop(0)
        finally:
            for surplus in streams:
                surplus.socket.close()
        shortage = next(filter(find_shortage, errors), None)  # it says nothing about the member
        raise shortage or no_route(has_exited=bool(gateways) and len(witnesses) == len(gateways))

    async def _request(self, gateway: MemberId, to: MemberId, timeout_s: float) -> trio.SocketStream | None:
        """Ask one gateway for a splice. Return None if it has seen the member exit."""
        if gateway == self._context.own_id:
            with suppress(ConnectionRefusedError):
                return await self._gateway.call(to)
            return None
        if (address := self._locate(gateway)) is None:
            raise no_route(has_exited=False)
        stream = await self._connect(address, timeout_s)
        reply = b""
        try:
            await stream.send_all(encode_frame(SPLICE_REQUEST + self._wrap(gateway, to, None)))
            reply = bytes(await stream.receive_some(1))
        finally:
            if reply != SPLICED:
                stream.socket.close()
        if reply not in (SPLICED, EXITED):
            raise no_route(has_exited=False)
        return stream if reply == SPLICED else None
