"""kinship's `send` and `broadcast`, carried by Shoal's direct messages and user events."""

from collections import Counter
from collections.abc import AsyncIterator
from typing import Final

import trio

from shoal.api.facade.errors import SendFailed
from shoal.embedding.change import Delivery, Lost
from shoal.embedding.engine_thread import EngineThread
from shoal.kinship.config import Config
from shoal.kinship.event import Member
from shoal.kinship.failure import KinshipClosed, MessageTooLarge, NotAMember
from shoal.kinship.names import choose_holder, name_of
from shoal.node.messaging.values import EventsLost, Message, UserEvent
from shoal.protocol.error import Backpressure, InvalidRequest
from shoal.protocol.wire.transfer import MESSAGE_PAYLOAD_MAX
from shoal.protocol.wire.user_event import EVENT_PAYLOAD_SIZE_MAX

BROADCAST_NAME: Final = "kinship.broadcast"
"""The name of the user events that carry broadcasts."""
QUEUED_MAX: Final = 64
"""Messages that wait for one member. A further `send` to that member waits too."""


class Messenger:
    """Sends and receives the messages of one node. Its methods run in the node's thread.

    kinship's `send` returns without an acknowledgment, so each recipient has a queue and a task that sends from it.
    One message is in flight at a time, which keeps them in order.
    """

    _bridge: EngineThread

    def __init__(self, config: Config) -> None:
        self._config = config
        self._queues: dict[str, trio.MemorySendChannel[bytes]] = {}
        """By member ID. A queue exists only while it has messages."""
        self._flushed = trio.lowlevel.ParkingLot()
        self.counters: Counter[str] = Counter()
        """By the names of the fields of `Stats`."""

    def start(self, bridge: EngineThread) -> None:
        """Pass incoming messages and broadcasts to the readers of `events()` from now on."""
        self._bridge = bridge
        supervise = bridge.facade.supervisor.supervise
        bridge.start_soon(supervise, self._receive, bridge.facade.messaging.messages())
        bridge.start_soon(supervise, self._receive, bridge.facade.messaging.subscribe(BROADCAST_NAME))

    async def send(self, member: Member | str, data: bytes) -> None:
        """Queue a direct message."""
        payload = self._check(data, min(self._config.max_user_message, MESSAGE_PAYLOAD_MAX))
        id = self._find_recipient(member)
        if id not in self._queues:
            self._queues[id], queued = trio.open_memory_channel[bytes](QUEUED_MAX)
            self._bridge.start_soon(self._bridge.facade.supervisor.supervise, self._drain, id, queued)
        try:
            self._queues[id].send_nowait(payload)  # no checkpoint, or `_drain` could find the queue empty and end
        except trio.WouldBlock:
            await self._queues[id].send(payload)
        self.counters["user_messages_sent"] += 1

    async def broadcast(self, data: bytes) -> None:
        """Fire a user event, or drop it if the node's event window is full."""
        payload = self._check(data, min(self._config.max_user_broadcast, EVENT_PAYLOAD_SIZE_MAX))
        try:
            await self._bridge.facade.messaging.fire(BROADCAST_NAME, payload, wait_s=0.0)
        except Backpressure:
            self.counters["user_queue_overflow"] += 1
        else:
            self.counters["user_messages_sent"] += 1

    async def flush(self) -> None:
        """Wait until all queued messages are delivered or have failed."""
        while self._queues:
            await self._flushed.park()

    def _check(self, data: object, size_max: int) -> bytes:
        if not isinstance(data, bytes | bytearray):
            raise TypeError(f"expected bytes, got {type(data).__name__}")
        if self._bridge.facade.is_leaving:
            raise KinshipClosed("this node has left the cluster")
        if len(data) > size_max:
            self.counters["user_messages_too_large"] += 1
            raise MessageTooLarge(f"the data is too large: {len(data)} bytes (the limit is {size_max})")
        return bytes(data)

    def _find_recipient(self, member: object) -> str:
        if not isinstance(member, Member | str):
            raise TypeError(f"expected a Member or a name, got {type(member).__name__}")
        name, epoch = (member, 0) if isinstance(member, str) else (member.name, member.epoch)
        holder = choose_holder([one for one in self._bridge.view.members() if name_of(one) == name])
        if holder is None or holder.is_local or not holder.is_live:
            raise NotAMember(f"no other live member is named {name!r}")
        if epoch not in (0, holder.begun):
            raise NotAMember(f"{name} has restarted: look up the member again, or address it by name")
        return holder.id

    async def _drain(self, id: str, queued: trio.MemoryReceiveChannel[bytes]) -> None:
        while queued.statistics().current_buffer_used:
            try:
                await self._bridge.facade.messaging.send(id, queued.receive_nowait())
            except SendFailed, InvalidRequest:
                self.counters["user_messages_dropped"] += 1
        del self._queues[id]
        self._flushed.unpark_all()

    async def _receive(self, items: AsyncIterator[Message | UserEvent | EventsLost]) -> None:
        view = self._bridge.view
        async for item in items:
            view.catch_up(self._bridge.facade)  # a sender's join comes before its message
            if isinstance(item, EventsLost):
                view.forward(Lost(item.count))
            elif (sender := view.get(item.sender_id)) is None:
                self.counters["user_messages_dropped"] += 1
            elif not sender.is_local:
                self.counters["user_messages_received"] += 1
                view.forward(Delivery(sender, item.payload, isinstance(item, UserEvent)))
