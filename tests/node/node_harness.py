"""One node without sockets, disk or tasks: an engine with its cipher, and a socket in memory."""

import os
from collections import deque
from collections.abc import Callable
from random import Random
from typing import cast, get_args

import trio

from shoal.node.transport.driver import Driver
from shoal.node.transport.udp import DatagramSocket, Traffic
from shoal.protocol.address import Address
from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.own_record import Profile
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Packet

START_MS = 1_700_000_000_000
"""Unix ms at which every identity and incarnation here begins."""


class FakeDatagrams:
    """A socket in memory: what was sent, and what waits to be drained."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self.traffic = Traffic()
        self.sent: list[tuple[bytes, Address]] = []
        self.waiting: deque[bytes] = deque()

    def send(self, datagram: bytes, to: Address) -> None:
        """Add a datagram to `sent`."""
        self.sent.append((datagram, to))

    @property
    def is_behind(self) -> bool:
        return False

    def drain(self, handle: Callable[[bytes], None]) -> int:
        """Handle what waits."""
        count = len(self.waiting)
        while self.waiting:
            handle(self.waiting.popleft())
        return count


class NodeHarness:
    """One node without sockets, disk or tasks. Create it inside a Trio test: the driver reads the clock."""

    def __init__(self, name: str, port: int, keyring: Keyring | None = None, **settings: object) -> None:
        self.identity = Identity.generate(START_MS, os.urandom)
        self.keyring = keyring.copy() if keyring else Keyring.generate(START_MS, os.urandom)
        self.address = Address("127.0.0.1", port)
        self.datagrams = FakeDatagrams(self.address)
        self.signer = StatementSigner(self.identity, self.keyring.cluster_id)
        self.verifier = Verifier(self.keyring.cluster_id, self._public_key)
        self.cipher = DatagramCipher(self.identity, self.keyring, self.verifier, START_MS, os.urandom, self._public_key)
        profile = Profile(
            id=self.identity.id,
            public_key=self.identity.public_key,
            name=name,
            address=self.address,
            start=port,
            version="0",
        )
        self.engine = Engine(
            profile,
            Settings.local(**settings),
            incarnation=START_MS,
            sign=self.signer.sign,
            rng=Random(port),
            room=self._room,
        )
        self.driver = Driver(
            self.engine, self.cipher, self.verifier, self.keyring, cast(DatagramSocket, self.datagrams)
        )
        self.effects: list[Effect] = []
        self.driver.subscribe(self.effects.append, *get_args(Effect))
        self.driver.perform(self.engine.start(trio.current_time()))
        self.driver.keys.update_engine(trio.current_time())

    def _public_key(self, id: MemberId) -> bytes | None:
        return self.engine.public_key(id)

    def _room(self, peer: MemberId, introduce: bool) -> int:
        if introduce:
            self.cipher.forget_answer(peer)
        return self.cipher.payload_max(peer, len(self.engine.local.record.raw))

    def meet(self, other: NodeHarness) -> None:
        """Add another node's record, as after its introduction."""
        packet = Packet((), (Claim(other.engine.local.record),))
        self.driver.perform(self.engine.handle_packet(self.driver.now, other.identity.id, packet))

    def deliver(self, *others: NodeHarness) -> int:
        """Deliver every sent datagram to its address; return how many there were."""
        sent, self.datagrams.sent = self.datagrams.sent, []
        for datagram, to in sent:
            for other in others:
                if other.address == to:
                    other.driver.handle_datagram(datagram)
        return len(sent)
