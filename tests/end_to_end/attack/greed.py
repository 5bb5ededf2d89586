"""Malicious members that exhaust a node's keyring, its places for streams, and its send buffers."""

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from socket import socket

from shoal.benchmarks.process_cost import read_used
from shoal.node.clock import unix_ms
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.handshake_failure import HandshakeRefused
from shoal.protocol.swim.sync.listing import END, MEMBERS_END
from shoal.protocol.swim.sync.streams import PEER_STREAMS_MAX
from shoal.protocol.wire.fact import encode_fact
from shoal.protocol.wire.key_change import KeyStep, encode_key_change
from shoal.protocol.wire.message import Claim, StreamMessage, SyncRoot, SyncSummaries
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.processes.agent_process import AgentProcess
from tests.end_to_end.attack.insider import Insider

KEYS_EACH = 8
"""As many keys as the keyring holds."""
FACTS_EACH = 1_500
FACT_SIZE = 900
"""Bytes: one fits a datagram."""
FACTS_AT_ONCE = 50
"""More may overflow the socket's buffer of a node that has no processor for a moment; then a ping is lost too."""
ALL_FACTS = SyncSummaries(bytes(range(256)), MEMBERS_END, END, ())
"""The digest in a sync request that has no facts."""
NO_DIGEST = bytes(16)


@contextmanager
def gang(target: AgentProcess, key_file: Path, count: int) -> Iterator[list[Insider]]:
    """Make so many members that one hand holds."""
    members = [Insider(target, key_file) for _ in range(count)]
    try:
        for member in members:
            member.ping()
        yield members
    finally:
        for member in members:
            member.close()


def fill_ring(members: Sequence[Insider]) -> None:
    """Make each member add as many keys as a keyring holds."""
    for member in members:
        for _ in range(KEYS_EACH):
            member.ping(claims=(Claim(member.sign(_new_key(member))),))


def _new_key(member: Insider) -> bytes:
    return encode_key_change(
        member.identity.id,
        member.identity.public_key,
        KeyStep.ADD,
        unix_ms(),
        os.urandom(32),
        rotates=False,
    )


def hold_streams(held: ExitStack, members: Sequence[Insider], each: int) -> None:
    """Make each member begin so many syncs and not finish them."""
    for member in members:
        for _ in range(each):
            with suppress(HandshakeRefused):  # where all members have one, the last to connect has to wait
                begin_sync(held, member)


def publish_much(members: Sequence[Insider]) -> None:
    """Make each member publish 1.5 MB of facts."""
    for member in members:
        for number in range(FACTS_EACH):
            body = encode_fact(member.identity.id, b"%d" % number, unix_ms(), os.urandom(FACT_SIZE))
            member.send(member.seal(claims=(Claim(member.sign(body)),)))
            if number % FACTS_AT_ONCE == 0:
                member.ping()
        member.ping()


def ask_for_all(held: ExitStack, members: Sequence[Insider], target: AgentProcess) -> float:
    """Make each member request all facts as often as it may and read nothing.

    Return the slowest HTTP answer, in seconds of the node's processor time: other programs do not add to those.
    """
    slowest_s = 0.0
    for member in members:
        for _ in range(PEER_STREAMS_MAX - 1):
            begin_sync(held, member, ALL_FACTS)
            before = read_used(target.pid)
            assert target.ask("GET", "/livez").status == 200
            slowest_s = max(slowest_s, read_used(target.pid).cpu_s_since(before))
    return slowest_s


def begin_sync(held: ExitStack, member: Insider, *more: SyncSummaries) -> tuple[socket, Channel]:
    """Begin a sync and send nothing more, or request all facts of the target; read nothing in either case."""
    connection, channel = member.shake_hands(Purpose.SYNC)
    held.enter_context(connection)
    words: tuple[StreamMessage, ...] = (SyncRoot(NO_DIGEST, NO_DIGEST), *more)
    for message in words:
        connection.sendall(channel.seal(encode_stream_message(message)))
    return connection, channel
