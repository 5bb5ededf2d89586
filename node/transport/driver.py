"""Running the engine on Trio: its timer, its datagrams, and its effects, in order.

A synchronous call is atomic under Trio, so every task calls the engine directly; there is no lock and no queue in front
of it. The effects of each call are carried out before it returns.
"""

import logging
import math
from collections.abc import Callable

import trio

from shoal.node.transport.udp import DatagramSocket
from shoal.protocol.distribution import Distribution
from shoal.protocol.error import BadSignature, InvalidRequest, MalformedMessage
from shoal.protocol.security.datagram import DatagramCipher, sealing_key_id
from shoal.protocol.security.mute import MUTE_S
from shoal.protocol.security.opened import Dropped, DropReason
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.effects import (
    Dial,
    Effect,
    KeyChangeReceived,
    Send,
    StartRaised,
    StreamClose,
    StreamSend,
    StreamVerdict,
)
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.keys.updater import KeyUpdater, tag_key_changes
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.packet import decode_packet, encode_packet

LATE_S = 0.01
"""Longer than a loop's usual delay: only after such a pause can answers wait unread."""
LATENESS_BUCKETS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0)

StreamEffect = Dial | StreamVerdict | StreamSend | StreamClose

_log = logging.getLogger("shoal.driver")


class Driver:
    """Connects one engine with its sockets; effects that are not for them go to the two functions of `connect`."""

    def __init__(
        self, engine: Engine, cipher: DatagramCipher, verifier: Verifier, keyring: Keyring, datagrams: DatagramSocket
    ) -> None:
        self.engine = engine
        self.cipher = cipher
        self.verifier = verifier
        self.keyring = keyring
        self.datagrams = datagrams
        self.drops: dict[DropReason, int] = dict.fromkeys(DropReason, 0)
        self.lateness = Distribution(LATENESS_BUCKETS_S)
        """How late the engine's timers were served, which limits how far its failure detector can be trusted."""
        self.clock = trio.lowlevel.current_clock().current_time
        """The engine's clock, which is Trio's without its indirections: an idle node reads it some ten times a
        second."""
        self.keys = KeyUpdater(engine, keyring, verifier.open_statement, verifier.operator_id)
        self._on_stream: Callable[[StreamEffect], None] = _ignore
        self._on_effect: Callable[[Effect], None] = _ignore
        self.on_members_changed: Callable[[list[MemberId] | None], None] = _ignore
        """Called after the effects of an input that changed the member list, with `Membership.changed_since`."""
        self._membership = engine.membership
        self._reported_generation = engine.membership.generation
        self._timer_scope: trio.CancelScope | None = None
        self.may_wake_tasks = False
        """Set by effects that may concern a task: all but datagrams sent."""

    def connect(self, on_stream: Callable[[StreamEffect], None], on_effect: Callable[[Effect], None]) -> None:
        """Set the functions that receive the effects on streams, and all others."""
        self._on_stream = on_stream
        self._on_effect = on_effect

    @property
    def now(self) -> float:
        """The engine's clock: seconds, monotonic."""
        return self.clock()

    # --- effects --------------------------------------------------------------------------------

    def perform(self, effects: list[Effect]) -> None:
        """Carry out effects in order, then set the timer to the next deadline."""
        for effect in effects:
            if type(effect) is Send:
                self._send(effect)
                continue
            self.may_wake_tasks = True
            match effect:
                case Dial() | StreamVerdict() | StreamSend() | StreamClose():
                    self._on_stream(effect)
                case StartRaised(incarnation):
                    self.cipher.restart(incarnation)
                case KeyChangeReceived():
                    self._handle_key_change(effect)
                case _:
                    self._on_effect(effect)
        if self._membership.generation != self._reported_generation:
            self._report_members()
        self._arm()

    def _report_members(self) -> None:
        changed = self._membership.changed_since(self._reported_generation)
        self._reported_generation = self._membership.generation
        self.may_wake_tasks = True
        self.on_members_changed(changed)

    def _send(self, effect: Send) -> None:
        public_key = self.engine.public_key(effect.to)
        if public_key is None:
            return
        if effect.introduce:
            self.cipher.forget_answer(effect.to)
        try:
            record = self.engine.local.record.raw
            payload = encode_packet(effect.packet)
            datagram = self.cipher.seal(effect.to, public_key, payload, record, is_plain=effect.is_plain)
        except (InvalidRequest, MalformedMessage) as error:
            _log.warning("a packet for %s was not sent: %s", format_ulid(effect.to), error)
            return
        if effect.is_answer:
            self.cipher.spend(effect.to, len(datagram))
        self.datagrams.send(datagram, effect.address)

    def _handle_key_change(self, effect: KeyChangeReceived) -> None:
        follows = self.keys.receive(self.now, effect)
        if follows is not None:
            self._on_effect(effect)
            self.perform(follows)

    # --- datagrams ------------------------------------------------------------------------------

    def handle_datagram(self, datagram: bytes) -> None:
        """Decrypt one datagram and pass it to the engine; one that is not valid is dropped and counted."""
        now = self.clock()
        opened = self.cipher.open(now, datagram)
        if isinstance(opened, Dropped):
            self.drops[opened.reason] += 1
            return
        try:
            packet = decode_packet(opened.payload, self.verifier.open_statement)
        except MalformedMessage:
            self.drops[DropReason.MALFORMED] += 1
            return
        except BadSignature as error:
            self.drops[DropReason.BAD_SIGNATURE] += 1
            self.cipher.mute(opened.sender, now + MUTE_S)
            sender = format_ulid(opened.sender)
            _log.warning("%s is muted for %d s: it sent a false statement: %s", sender, MUTE_S, error)
            return
        effects = self.engine.handle_introduced(now, opened.sender, packet, opened.introduction, opened.newest_key_id)
        self.perform(tag_key_changes(effects, sealing_key_id(datagram)) if packet.claims else effects)

    # --- time -----------------------------------------------------------------------------------

    def _arm(self) -> None:
        scope = self._timer_scope
        if scope is not None:
            deadline = self.next_deadline
            if scope.deadline != deadline:
                scope.deadline = deadline

    @property
    def next_deadline(self) -> float:
        """When the engine's next timer is due; infinity if there is none."""
        due = self.engine.next_deadline()
        return math.inf if due is None else due

    async def run_timer(self) -> None:
        """Serve the engine's timers, until cancelled.

        The scope's deadline is moved in place: a deadline that moves away costs no wake-up. Before a late timer is
        served the socket is drained, so that waiting answers do not count as missing.
        """
        while True:
            with trio.CancelScope(deadline=self.next_deadline) as scope:
                self._timer_scope = scope
                await trio.sleep_forever()
            self._timer_scope = None  # what is done from here on need not move a deadline that has passed
            self.serve_timers()

    def serve_timers(self) -> None:
        """Serve the timers that are due."""
        now = self.clock()
        late_s = now - self.next_deadline
        self.lateness.add(max(late_s, 0.0))
        if late_s > LATE_S:
            self.datagrams.drain(self.handle_datagram)
            now = self.clock()
        self.perform(self.engine.handle_timer(now))


def _ignore(value: object) -> None:
    del value
