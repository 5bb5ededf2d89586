"""The cost of a stream handshake: the combined CPU time of both sides, and the bytes sent."""

import os
from collections.abc import Iterator
from dataclasses import dataclass

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import Author, make_authors, make_keyring
from shoal.benchmarks.micro.scale import Scale, time_call
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.wire.statement import Process


@dataclass(frozen=True, slots=True)
class Shaken:
    """Both ends of an established stream, and the cost of the handshake."""

    initiator: Channel
    responder: Channel
    size_bytes: int
    """Both directions, length prefixes included."""


def shake_hands(keyring: Keyring, one: Author, other: Author) -> Shaken:
    """Run a whole handshake in memory.

    Raises:
        RuntimeError: the handshake did not produce a channel.
    """
    hello = OwnHello(one.name, "", one.address, Process(1, 1), Purpose.SYNC)
    dialler = Initiator(one.identity, keyring, hello, os.urandom, other.id)
    listener = Responder(other.identity, keyring, OwnHello(other.name, "", other.address, Process(1, 1)), os.urandom)
    first = dialler.start()
    answer = listener.receive(first)
    proof = dialler.receive(answer)
    accepts = dialler.accept()
    last = listener.receive(proof + accepts) + listener.accept()
    dialler.receive(last)
    if dialler.channel is None or listener.channel is None:
        raise RuntimeError("the handshake ended without a channel")
    size = sum(len(part) for part in (first, answer, proof, accepts, last))
    return Shaken(dialler.channel, listener.channel, size)


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure a handshake that both sides accept."""
    keyring = make_keyring()
    one, other = make_authors(keyring, 2)
    yield time_call("handshake, both sides", lambda: shake_hands(keyring, one, other), scale)
    yield figure("bytes, both directions", "B", [shake_hands(keyring, one, other).size_bytes])
