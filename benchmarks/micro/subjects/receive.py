"""CPU per received datagram on a whole node, with 64 outstanding.

A real node runs with its tasks and data directory, without HTTP. A peer seals 64 datagrams and sends them to the node's
socket. The thread's CPU time is then measured until all are handled. This covers Trio's wakeup, the socket, decryption,
decoding, the engine, and sealing and sending any response. The peer runs in the same thread, but its work is excluded.
"""

import gc
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from time import thread_time

import trio

from shoal import Config, Node, open_node
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import Author, make_author
from shoal.benchmarks.micro.peer import PING_NUMBER, PlayedMember, bound_socket
from shoal.benchmarks.micro.scale import Scale
from shoal.benchmarks.progress import Progress
from shoal.node.transport.udp import BATCH_MAX
from shoal.protocol.wire.message import Claim, Packet, Ping
from shoal.protocol.wire.statement import Record

PINGS_US = 45.0
ONE_RECORD_US = 25.0
SIX_RECORDS_US = 50.0
MEETING_TRIES = 100
WARM_UP_BATCHES = 3


@dataclass(frozen=True, slots=True)
class ReceiveCase:
    """One kind of datagram."""

    name: str
    packet: Packet
    at_most_us: float | None
    is_answered: bool = False
    is_replayed: bool = False


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure each kind of datagram."""
    with TemporaryDirectory(prefix="shoal-") as directory:
        yield from trio.run(_measure, scale, Path(directory))


async def _measure(scale: Scale, directory: Path) -> list[Figure]:
    config = Config.lan(name="n1", bind="127.0.0.1:0", http="off", data_dir=directory, log_level="error")
    async with open_node(config) as node:
        keyring = node.driver.keyring
        connection, address = bound_socket()
        with connection:
            author = replace(make_author(keyring, 0), address=address)
            others = [replace(make_author(keyring, index), address=address) for index in range(1, 7)]
            peer = PlayedMember(author, keyring, connection, node.local.record)
            await introduce(node, peer)
            await settle(node, peer, tuple(other.record() for other in others))
            figures = []
            for case in _cases(others):
                Progress("receive").report(case.name)
                figures.append(await _measure_case(node, peer, case, scale.datagram_batches))
            return figures


def _cases(others: list[Author]) -> tuple[ReceiveCase, ...]:
    known = tuple(Claim(author.record()) for author in others)
    ping = Packet((Ping(PING_NUMBER),))
    return (
        ReceiveCase("a ping, answered by a sealed ack", ping, PINGS_US, is_answered=True),
        ReceiveCase("one known record", Packet((), known[:1]), ONE_RECORD_US),
        ReceiveCase("six known records", Packet((), known), SIX_RECORDS_US),
        ReceiveCase("a ping and one known record, answered", Packet(ping.messages, known[:1]), None, is_answered=True),
        ReceiveCase("a replayed datagram, dropped", ping, None, is_replayed=True),
    )


async def introduce(node: Node, peer: PlayedMember) -> None:
    """Introduce the peer, wait until the node lists it, and read the node's response.

    Raises:
        RuntimeError: the node did not admit the peer.
    """
    for _ in range(MEETING_TRIES):
        peer.ping()
        await trio.sleep(0.02)
        peer.answer_waiting(node.membership.hash.hint)
        if node.membership.is_live(peer.author.id):
            return
    raise RuntimeError("the node did not admit the peer")


async def settle(node: Node, peer: PlayedMember, records: tuple[Record, ...]) -> None:
    """Fill the node's member list, wait for gossip to finish, and stop it from probing the fake members.

    Raises:
        RuntimeError: broadcasts are still queued after a few seconds.
    """
    for _ in range(MEETING_TRIES):
        if not all(node.membership.is_live(record.id) for record in records):
            peer.send(peer.seal(Packet((), tuple(Claim(record) for record in records))))
        elif not len(node.engine.gossip.queue):
            return
        await trio.sleep(0.05)
        peer.answer_waiting(node.membership.hash.hint)
        node.engine.prober.stop()
    raise RuntimeError("broadcasts are still queued")


async def _measure_case(node: Node, peer: PlayedMember, case: ReceiveCase, batch_count: int) -> Figure:
    """Measure one kind of datagram.

    Raises:
        RuntimeError: a datagram was not handled, or did not get the expected response.
    """
    repeated = [peer.seal(case.packet)] * BATCH_MAX if case.is_replayed else None
    samples = []
    gc.collect()
    for index in range(WARM_UP_BATCHES + batch_count):
        datagrams = repeated or [peer.seal(case.packet) for _ in range(BATCH_MAX)]
        taken_us, answer_count = await _time_batch(node, peer, datagrams)
        if index < WARM_UP_BATCHES:
            continue
        if answer_count != (BATCH_MAX if case.is_answered else 0):
            raise RuntimeError(f"{answer_count} responses to {BATCH_MAX} datagrams: {case.name}")
        samples.append(taken_us)
    return figure(case.name, "us", samples, at_most=case.at_most_us)


async def _time_batch(node: Node, peer: PlayedMember, datagrams: list[bytes]) -> tuple[float, int]:
    """Return the CPU microseconds per datagram, and the number of acks that they got.

    The node also sends gossip and pings of its own. Neither those nor the peer's responses belong to the batch.
    """
    await _wait_until_handled(node, peer)
    acks_before = peer.ack_count
    for datagram in datagrams:
        peer.send(datagram)
    began = thread_time()
    await _wait_until_handled(node, peer)
    taken_s = thread_time() - began
    peer.answer_waiting()
    return taken_s / len(datagrams) * 1e6, peer.ack_count - acks_before


async def _wait_until_handled(node: Node, peer: PlayedMember) -> None:
    traffic = node.driver.datagrams.traffic
    while traffic.datagrams_in < peer.sent_count:
        await trio.lowlevel.checkpoint()
