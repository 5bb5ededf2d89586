"""A few engines on a network that a test controls, with the events that each has delivered."""

from collections import defaultdict
from dataclasses import replace
from heapq import heappop, heappush
from itertools import count
from random import Random

from shoal.protocol.error import Backpressure
from shoal.protocol.swim.effects import Contact, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.values.event import EventsDelivered, EventsLost
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.segment import SegmentMessage, decode_segment
from shoal.protocol.wire.statement import decode_statement
from tests.protocol.swim.bench import profile_of
from tests.protocol.wire.sample import author

LATENCY_S = 0.001


class EventCluster:
    """Only event messages are lost, so membership stays stable. `drops(source, target, message)` selects them."""

    def __init__(self, size, **settings):
        self.now = 0.0
        self.settings = Settings.lan(**settings)
        self.engines, self.numbers = {}, {}
        self.events, self.lost, self.cursors = defaultdict(list), defaultdict(int), defaultdict(dict)
        self.sent = []
        self.drops = lambda source, target, message: False
        self._flying, self._serial = [], count(1)
        for number in range(size):
            self.start(number)

    def start(self, number, **profile):
        """Start a member, or restart it with its cursors, and exchange records with all others."""
        who, serial = author(number + 1), next(self._serial)
        contacts = [Contact.of(other.local.record) for at, other in self.engines.items() if at != number]
        engine = Engine(
            replace(profile_of(who, start=serial), **profile),
            self.settings,
            incarnation=serial * 100,
            sign=who.sign,
            rng=Random(serial),
        )
        engine.start(self.now, contacts if number in self.engines else (), cursors=list(self.cursors[number].values()))
        self.engines[number], self.numbers[who.id] = engine, number
        for other in self.engines.values():
            if other is not engine:
                other.handle_packet(self.now, who.id, Packet((), (Claim(engine.local.record),)))
                engine.handle_packet(self.now, other.context.own_id, Packet((), (Claim(other.local.record),)))

    def crash(self, number):
        """End a member's process. Datagrams to it are dropped."""
        del self.engines[number]

    def fire(self, number, payload=b"", **options):
        """Fire an event, waiting under backpressure."""
        while True:
            try:
                event, effects = self.engines[number].fire_event(self.now, "deploy", payload, **options)
            except Backpressure as error:
                self.run(error.retry_after_s)
            else:
                self.perform(number, effects)
                return event

    def perform(self, number, effects):
        for effect in effects:
            if isinstance(effect, Send):
                self._send(number, self.numbers[effect.to], effect.packet)
            elif isinstance(effect, EventsDelivered | EventsLost):
                self.cursors[number][effect.cursor.sender, effect.cursor.run] = effect.cursor
                self.events[number] += getattr(effect, "events", ())
                self.lost[number] += getattr(effect, "count", 0)

    def _send(self, source, target, packet):
        about_events = [message for message in packet.messages if isinstance(message, SegmentMessage)]
        self.sent += [(source, target, message) for message in about_events]
        dropped = [message for message in about_events if self.drops(source, target, message)]
        payload = encode_packet(Packet(tuple(one for one in packet.messages if one not in dropped), packet.claims))
        assert len(payload) <= 1_300
        sender = self.engines[source].context.own_id
        heappush(self._flying, (self.now + LATENCY_S, next(self._serial), sender, target, payload))

    def run(self, seconds):
        until = self.now + seconds
        while True:
            due, number = min((engine.next_deadline() or self.now, at) for at, engine in self.engines.items())
            if self._flying and self._flying[0][0] <= min(due, until):
                self.now, _, sender, target, payload = heappop(self._flying)
                if target not in self.engines:
                    continue
                packet = decode_packet(payload, decode_statement, decode_segment)
                self.perform(target, self.engines[target].handle_packet(self.now, sender, packet))
            elif due <= until:
                self.now = max(self.now, due)
                self.perform(number, self.engines[number].handle_timer(self.now))
            else:
                self.now = until
                return

    def isolate(self, number):
        self.drops = lambda source, target, message: number in (source, target)

    def heal(self):
        self.drops = lambda source, target, message: False
