"""The cost of one datagram, excluding system calls: decrypting, decoding, handling, and sealing the response."""

from itertools import count
from random import Random

from shoal.benchmarks.micro.kernel import SEED, Calls, Kernel, each, seeded_authors
from shoal.benchmarks.micro.material import INCARNATION
from shoal.benchmarks.micro.subjects.engine import make_bench
from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.opened import Opened
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.effects import Send
from shoal.protocol.wire.message import Packet, Ping
from shoal.protocol.wire.packet import decode_packet, encode_packet

MEMBER_COUNT = 20
FIRST_NUMBER = 3_000_000_000
"""Takes the full 32 bits, like most random values."""


def _answer_pings() -> Calls:
    """Create a node and a peer that know each other. Each call handles a new ping from the peer."""
    bench, (keyring, _) = make_bench(MEMBER_COUNT), seeded_authors(MEMBER_COUNT + 1)
    me, peer = bench.authors[:2]
    own_record, their_record = me.record().raw, peer.record().raw
    entropy, numbers = Random(SEED).randbytes, count(FIRST_NUMBER)
    verifiers = [Verifier(keyring.cluster_id, _no_key) for _ in range(2)]
    own, theirs = (
        DatagramCipher(who.identity, keyring, verifier, INCARNATION, entropy, _no_key)
        for who, verifier in zip((me, peer), verifiers, strict=True)
    )

    def seal_ping() -> bytes:
        payload = encode_packet(Packet((Ping(next(numbers)),)))
        return theirs.seal(me.id, me.identity.public_key, payload, their_record)

    def answer(datagram: bytes) -> bytes:
        opened = own.open(0.0, datagram)
        if not isinstance(opened, Opened):
            raise TypeError(f"a datagram was dropped: {opened}")
        packet = decode_packet(opened.payload, verifiers[0].open_statement)
        sent = next(effect for effect in bench.handle(packet) if isinstance(effect, Send))  # its own probe may follow
        return own.seal(peer.id, peer.identity.public_key, encode_packet(sent.packet), own_record)

    for datagram in (seal_ping(), seal_ping()):  # the first two introduce the nodes
        theirs.open(0.0, answer(datagram))
    return each(seal_ping, answer)


def _no_key(_: object) -> None:
    return None


KERNELS = (Kernel("a sealed ping, answered by a sealed ack", "receive", _answer_pings, 128),)
