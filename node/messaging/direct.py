"""Direct messages: senders that wait for an ack, and the node's inbox."""

import trio

from shoal.node.messaging.effects import MessageEnded, MessageReceived
from shoal.node.messaging.mailbox import Mailbox
from shoal.node.messaging.values import (
    Message,
    MessagesLost,
    SendFailed,
    UnknownMember,
    UnsupportedMember,
    check_seconds,
    identify,
)
from shoal.node.transport.driver import Driver
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import Backpressure
from shoal.protocol.wire.statement import CAN_TRANSFERS

SEND_TIMEOUT_S = 10.0
SEND_TIMEOUT_S_MAX = 3_600.0
INBOX_MAX = 4_096
INBOX_SIZE_MAX = 16 << 20
"""Bytes of payload."""


class Outbox:
    """The messages that wait for an ack."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._waiting: dict[int, trio.MemorySendChannel[MessageEnded]] = {}
        self.sent_count = 0
        self.failed_count = 0
        driver.subscribe(self._on_ended, MessageEnded)

    async def send(self, to: str, payload: bytes, timeout: float) -> None:  # noqa: ASYNC109
        """Send a message and wait for its ack. `Messaging.send` documents the contract."""
        check_seconds("timeout", timeout, SEND_TIMEOUT_S_MAX)
        await trio.lowlevel.checkpoint()
        try:
            await self._send(to, payload, timeout)
        except SendFailed:
            self.failed_count += 1
            raise
        self.sent_count += 1

    async def _send(self, to: str, payload: bytes, timeout: float) -> None:  # noqa: ASYNC109
        driver = self._driver
        member = driver.engine.membership.find(to)
        if member is None:
            raise UnknownMember(f"no member has the name or ID {quote(to)}")
        if not member.is_live:
            raise UnknownMember(f"{quote(to)} cannot receive messages: its status is {member.status.value}")
        if not member.record.capabilities & CAN_TRANSFERS:
            raise UnsupportedMember(f"{quote(to)} runs a version of Shoal without direct messages: upgrade it")
        try:
            id, effects = driver.engine.send_message(driver.now, member.id, payload, timeout)
        except Backpressure:
            raise SendFailed("too many messages are in flight: wait for one to be acknowledged") from None
        self._waiting[id], result = trio.open_memory_channel[MessageEnded](1)
        try:
            driver.perform(effects)
            ended = await result.receive()
        finally:
            del self._waiting[id]
        if ended.error is not None:
            raise SendFailed(f"the message to {quote(to)} was not acknowledged: {ended.error}")

    def _on_ended(self, effect: MessageEnded) -> None:
        if effect.id in self._waiting:
            self._waiting[effect.id].send_nowait(effect)


class Inbox(Mailbox[Message | MessagesLost]):
    """The messages that no reader has taken yet."""

    def __init__(self, driver: Driver) -> None:
        super().__init__()
        self._driver = driver
        self._size = 0
        self.received_count = 0
        driver.subscribe(self._on_received, MessageReceived)

    @property
    def waiting_count(self) -> int:
        """The number of unread messages."""
        return len(self._items)

    def has_capacity(self, size: int) -> bool:
        """Return whether a message of this many bytes fits."""
        return len(self._items) < INBOX_MAX and self._size + size <= INBOX_SIZE_MAX

    def _on_received(self, effect: MessageReceived) -> None:
        if self.has_capacity(len(effect.payload)):
            self.received_count += 1
            self._size += len(effect.payload)
            self._put(Message(*identify(self._driver.engine.membership, effect.sender), effect.payload))
        elif isinstance(last := self._items[-1], MessagesLost):
            self._items[-1] = MessagesLost(last.count + 1)
        else:
            self._put(MessagesLost(1))

    async def __anext__(self) -> Message | MessagesLost:
        item = await super().__anext__()
        if isinstance(item, Message):
            self._size -= len(item.payload)
        return item
