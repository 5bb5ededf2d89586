"""Runs a push/pull exchange between two engines."""

from dataclasses import dataclass, field

from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.sync.push_pull import PushPullSync, SyncStage
from shoal.protocol.wire.message import (
    Claim,
    Packet,
    StreamMessage,
)
from shoal.protocol.wire.statement import Statement
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from tests.protocol.swim.bench import ME, PEER, exchange_messages, started
from tests.protocol.wire.sample import open_any


def packet(*statements: Statement, age_s: int = 0) -> Packet:
    """Return a packet with the statements as claims."""
    return Packet((), tuple(Claim(statement, age_s) for statement in statements))


@dataclass
class Conversation:
    """The messages of both sides of a sync, and their size in bytes."""

    messages: list[StreamMessage] = field(default_factory=list)
    size: int = 0


def exchange(engine: Engine, peer: Engine, stage: SyncStage) -> PushPullSync:
    """Return one side of a sync."""
    return PushPullSync(engine.context, peer.context.own_id, engine.updates, engine.keys, stage)


def sync(one: Engine, other: Engine, *, now: float = 0.0) -> Conversation:
    """Run a sync with every message encoded and decoded; both sides must end it."""
    initiator, responder = exchange(one, other, SyncStage.ANSWER), exchange(other, one, SyncStage.ROOT)
    conversation = Conversation()

    def carry(message: StreamMessage) -> StreamMessage:
        data = encode_stream_message(message)
        conversation.size += len(data)
        return decode_stream_message(data, open_any)

    conversation.messages = exchange_messages(initiator, responder, now, carry)
    assert initiator.is_done
    assert responder.is_done
    return conversation


def pair(*known: Statement) -> tuple[Engine, Engine]:
    """Return two engines that list each other, and merged some statements."""
    one, other = started(ME, None, *known), started(PEER, None, *known)
    one.handle_packet(0.0, PEER.id, packet(other.local.record))
    other.handle_packet(0.0, ME.id, packet(one.local.record))
    assert one.membership.hash.digest == other.membership.hash.digest
    return one, other
