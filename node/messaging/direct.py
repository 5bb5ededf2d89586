"""Direct messages: senders that wait for an ack, and the node's inbox."""

import trio

from shoal.node.messaging.mailbox import Mailbox
from shoal.node.messaging.values import (
    Message,
    SendFailed,
    UnknownMember,
    UnsupportedMember,
    check_seconds,
    identify,
)
from shoal.node.transport.driver import Driver
from shoal.protocol.catalog.text import quote
from shoal.protocol.swim.messaging.delivery import DeliveryError, MessageEnded, MessageReceived
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.transfer import TIMEOUT_S_MAX

SEND_TIMEOUT_S = 10.0
INBOX_MAX = 4_096
INBOX_SIZE_MAX = 16 << 20
"""Bytes of payload. One step of the engine can admit a few messages beyond either limit."""

_EXCEPTIONS: dict[DeliveryError, type[SendFailed]] = {
    DeliveryError.UNKNOWN_MEMBER: UnknownMember,
    DeliveryError.FAILED: UnknownMember,
    DeliveryError.LEFT: UnknownMember,
    DeliveryError.UNSUPPORTED: UnsupportedMember,
}


class Outbox:
    """The messages that wait for an ack."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._waiting: dict[int, trio.MemorySendChannel[MessageEnded]] = {}
        driver.subscribe(self._on_ended, MessageEnded)

    async def send(self, to: str, payload: bytes, timeout_s: float) -> None:
        """Send a message and wait for its ack. `Messaging.send` documents the contract."""
        check_seconds("timeout", timeout_s, TIMEOUT_S_MAX)
        await trio.lowlevel.checkpoint()
        driver = self._driver
        member = driver.engine.membership.find(to) if isinstance(to, str) else None
        if member is None:
            raise UnknownMember(f"no member has the name or ID {quote(str(to))}", DeliveryError.UNKNOWN_MEMBER.value)
        id, effects = driver.engine.send_message(driver.now, member.id, payload, timeout_s)
        self._waiting[id], result = trio.open_memory_channel[MessageEnded](1)
        try:
            driver.perform(effects)
            ended = await result.receive()
        finally:
            del self._waiting[id]
        if ended.error is not None:
            kind = _EXCEPTIONS.get(ended.error, SendFailed)
            raise kind(f"the message to {quote(to)} was not acknowledged: {ended.error.message}", ended.error.value)

    def _on_ended(self, effect: MessageEnded) -> None:
        if effect.id in self._waiting:
            self._waiting[effect.id].send_nowait(effect)


class Inbox(Mailbox[Message]):
    """The messages that no reader has taken yet. While it is full, senders get an error."""

    def __init__(self, driver: Driver) -> None:
        super().__init__()
        self._driver = driver
        self._size = 0
        driver.engine.admit_message = self._admit
        driver.subscribe(self._on_received, MessageReceived)

    @property
    def waiting_count(self) -> int:
        """The number of unread messages."""
        return len(self._items)

    def _admit(self, _sender: MemberId, size: int) -> DeliveryError | None:
        fits = len(self._items) < INBOX_MAX and self._size + size <= INBOX_SIZE_MAX
        return None if fits else DeliveryError.RECEIVER_FULL

    def _on_received(self, effect: MessageReceived) -> None:
        self._size += len(effect.payload)
        self._put(Message(*identify(self._driver.engine.membership, effect.sender), effect.payload))

    async def __anext__(self) -> Message:
        message = await super().__anext__()
        self._size -= len(message.payload)
        return message
