"""An engine wrapper that lets an attacker filter its inputs and alter its outputs."""

from typing import Protocol

from shoal.protocol.error import MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.engine import Engine
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Packet, StreamMessage


class TrafficFilter(Protocol):
    """Decides what an attacker's engine receives, and what is sent in place of its effects."""

    def filter_packet(self, now: float, sender: MemberId, packet: Packet) -> tuple[Packet, list[Effect]]:
        """Return the part of a packet that the engine receives, and the attacker's replies to the rest."""

    def filter_stream_message(self, message: StreamMessage) -> StreamMessage:
        """Return what the engine receives in place of a stream's message."""

    def alter_effects(self, effects: list[Effect]) -> list[Effect]:
        """Return the effects that are carried out instead."""

    def owns_stream(self, stream: int) -> bool:
        """Return whether the attacker opened this stream, bypassing its engine."""

    def handle_opened(self, stream: int) -> None:
        """Handle the end of a handshake on a stream of the attacker."""

    def handle_message(self, stream: int, message: StreamMessage) -> None:
        """Handle a message on a stream of the attacker."""

    def handle_closed(self, stream: int) -> None:
        """Handle the end of a stream of the attacker."""


class MaliciousEngine(Engine):
    """Shares its state with the honest engine that it replaces, and handles inputs with the production code."""

    def __init__(self, honest: Engine, traffic_filter: TrafficFilter) -> None:
        """Share an engine's state, so that the engine can continue from it when restored."""
        vars(self).update(vars(honest))
        self._filter = traffic_filter

    def handle_packet(self, now: float, sender: MemberId, packet: Packet) -> list[Effect]:
        received, answers = self._filter.filter_packet(now, sender, packet)
        return [*answers, *self._filter.alter_effects(super().handle_packet(now, sender, received))]

    def handle_timer(self, now: float) -> list[Effect]:
        return self._filter.alter_effects(super().handle_timer(now))

    def handle_stream_opened(
        self, now: float, stream: int, peer: MemberId, purpose: Purpose | None = None
    ) -> list[Effect]:
        """Pass the attacker's own streams to it."""
        if self._filter.owns_stream(stream):
            self._filter.handle_opened(stream)
            return []
        return self._filter.alter_effects(super().handle_stream_opened(now, stream, peer, purpose))

    def handle_stream_message(self, now: float, stream: int, message: StreamMessage) -> list[Effect]:
        """Pass the attacker's own streams to it; ignore a message that is out of sequence because of an earlier lie."""
        if self._filter.owns_stream(stream):
            self._filter.handle_message(stream, message)
            return []
        try:
            return self._filter.alter_effects(
                super().handle_stream_message(now, stream, self._filter.filter_stream_message(message))
            )
        except MalformedMessage:
            return []

    def handle_stream_sent(self, now: float, stream: int) -> list[Effect]:
        return self._filter.alter_effects(super().handle_stream_sent(now, stream))

    def handle_stream_closed(
        self,
        now: float,
        stream: int,
        refusal: Refusal | None = None,
        reason: str = "",
        *,
        own_echo: bool = False,
    ) -> list[Effect]:
        """Pass the attacker's own streams to it."""
        if self._filter.owns_stream(stream):
            self._filter.handle_closed(stream)
            return []
        return self._filter.alter_effects(super().handle_stream_closed(now, stream, refusal, reason, own_echo=own_echo))

    def handle_port_refused(self, now: float, stream: int, reason: str) -> list[Effect]:
        """Pass the attacker's own streams to it."""
        if self._filter.owns_stream(stream):
            self._filter.handle_closed(stream)
            return []
        return self._filter.alter_effects(super().handle_port_refused(now, stream, reason))
