"""Asks the cluster who has this node's name, without becoming a member.

Members list a node as soon as they get its record, which any ping, join or complete sync gives them. A handshake does
not. The inquiry therefore runs outside the engine, on streams of its own:

1. It begins a sync with an empty listing, to which a member responds with all its members, and then hangs up.
2. It dials each namesake. Only a running process can complete the handshake.
3. If that fails, it begins a join at the member, whose check pings the name's owner, and hangs up after the verdict.

Members of every release respond to all three.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Container, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, NamedTuple

import trio

from shoal.node.runtime.host import random_bytes
from shoal.node.transport.connection import READ_SIZE, RECEIVED_MAX, UNDECIDED
from shoal.node.transport.driver import Driver
from shoal.node.transport.tcp import StreamServer
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.handshake import Initiator
from shoal.protocol.security.handshake_failure import HandshakeFailed, HandshakeRefused
from shoal.protocol.security.identity import Identity
from shoal.protocol.swim.members.view_hash import DIGEST_SIZE
from shoal.protocol.swim.sync.listing import MEMBERS_END, START
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import StreamMessage, SyncClaims, SyncRoot, SyncSummaries
from shoal.protocol.wire.statement import Record, decode_statement
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message

REACH_S: Final = 2.0
"""How long to wait for a handshake. A start is delayed by this much if every peer is silent, as after a power cut."""
HEAD_START_S: Final = 0.1
"""The pause before the next address is dialed. Together with `REACH_S`, it limits the number of connections."""
CONTACTS_MAX: Final = 10
"""Former peers to ask, which leaves half of the time for the seeds."""
NAMESAKES_MAX: Final = 2
"""The newest namesakes to check. Each silent one delays the start."""
ALL_BUCKETS: Final = bytes(range(256))

_FAILURES = (OSError, EOFError, trio.BrokenResourceError, HandshakeFailed, MalformedMessage)


class Listing(NamedTuple):
    """What one member has said."""

    address: Address
    namesakes: list[Record]
    """Those that have neither left nor announced a stop, newest first. Their signatures are not verified."""
    is_alone: bool
    """Whether it lists no other member. It may have just started, or have left."""


class NameInquiry:
    """Sends the three requests. It needs no running engine."""

    def __init__(self, driver: Driver, identity: Identity, streams: StreamServer, revoked: Container[MemberId]) -> None:
        self._revoked = revoked
        self._driver = driver
        self._identity = identity
        self._streams = streams
        self._timeout_s = driver.engine.context.settings.stream_timeout_s

    async def ask(
        self, contacts: Sequence[Address], seeds: Sequence[str], resolve: Callable[[str], Awaitable[list[Address]]]
    ) -> list[Listing]:
        """Ask the contacts and then the seeds, until one lists other members. Return the responses."""
        listings: list[Listing] = []
        tried = {self._driver.engine.local.profile.address, self._driver.datagrams.address}
        deadline = trio.current_time() + REACH_S
        lock = trio.Lock()  # a member list can have megabytes

        async def ask_one(address: Address, has_ended: trio.Event) -> None:
            with suppress(*_FAILURES), trio.move_on_at(deadline) as scope:
                async with self._open(address, Purpose.SYNC) as (stream, channel):
                    scope.deadline = deadline + self._timeout_s
                    async with lock:
                        listings.append(listing := await self._read_listing(address, stream, channel))
                        if not listing.is_alone:
                            nursery.cancel_scope.cancel()
            has_ended.set()

        async def dial(addresses: Sequence[Address]) -> None:
            for address in addresses:
                if address not in tried:
                    tried.add(address)
                    nursery.start_soon(ask_one, address, has_ended := trio.Event())
                    with trio.move_on_after(HEAD_START_S):
                        await has_ended.wait()

        async with trio.open_nursery() as nursery:
            with trio.move_on_at(deadline):
                await dial(contacts[:CONTACTS_MAX])
                for seed in seeds:
                    with suppress(InvalidRequest):
                        await dial(await resolve(seed))
        return listings

    async def _read_listing(self, address: Address, stream: trio.SocketStream, channel: Channel) -> Listing:
        own = self._driver.engine.local.profile
        no_digest = bytes(DIGEST_SIZE)
        texts: list[bytes] = []
        received = 0

        async def receive() -> StreamMessage:
            nonlocal received
            while not texts:
                data = await _receive(stream)
                received += len(data)
                if received > RECEIVED_MAX:
                    raise MalformedMessage("the member list is too large")
                texts.extend(channel.receive(data))
            return decode_stream_message(texts.pop(0), decode_statement)

        await stream.send_all(channel.seal(encode_stream_message(SyncRoot(no_digest, no_digest))))
        await receive()  # the digests of its buckets
        await stream.send_all(channel.seal(encode_stream_message(SyncSummaries(ALL_BUCKETS, START, MEMBERS_END, ()))))
        namesakes = []
        count = 0
        while isinstance(message := await receive(), SyncClaims):
            statements = (claim.statement for claim in message.claims)
            records = [one for one in statements if isinstance(one, Record) and one.id != own.id]
            count += len(records)
            namesakes += [one for one in records if one.name == own.name and not (one.has_left or one.stop_grace_s)]
            if message.last:
                return Listing(address, sorted(namesakes, key=lambda one: one.id, reverse=True), is_alone=count <= 1)
        raise MalformedMessage("expected a member list")

    async def responds(self, namesake: Record) -> bool:
        """Return whether a namesake proves its identity at its address."""
        with suppress(*_FAILURES), trio.move_on_after(REACH_S):
            async with self._open(namesake.address, Purpose.PING, namesake.id):
                return True
        return False

    async def is_name_in_use(self, address: Address) -> bool:
        """Return whether a member would reject a join for the name. If the owner is silent, the member evicts it."""
        with suppress(*_FAILURES), trio.move_on_after(self._timeout_s):
            try:
                async with self._open(address, Purpose.JOIN):
                    return False
            except HandshakeRefused as refused:
                return refused.reason is Refusal.NAME_IN_USE
        return False

    @asynccontextmanager
    async def _open(
        self, address: Address, purpose: Purpose, peer: MemberId | None = None
    ) -> AsyncIterator[tuple[trio.SocketStream, Channel]]:
        hello = self._streams.compose_hello(purpose)
        machine = Initiator(self._identity, self._driver.keyring, hello, random_bytes, peer)
        stream = await self._streams.reach(peer, address, self._timeout_s)
        try:
            await stream.send_all(machine.start())
            while machine.channel is None:
                reply = machine.accept() if machine.state in UNDECIDED else machine.receive(await _receive(stream))
                if reply:
                    await stream.send_all(reply)
            if machine.peer is None or machine.peer.id in self._revoked:
                raise ConnectionRefusedError("the peer was revoked")
            yield stream, machine.channel
        finally:
            await trio.aclose_forcefully(stream)


async def _receive(stream: trio.SocketStream) -> bytes:
    if data := await stream.receive_some(READ_SIZE):
        return bytes(data)
    raise EOFError
