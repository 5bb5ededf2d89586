"""A member that sends datagrams as fast as it can. `flood` runs it as a separate process.

    python -m benchmarks.micro.subjects.flooder KEY_FILE TARGET_FILE SECONDS

TARGET_FILE contains the raw record of the target node. The flooder prints `ready` once the node lists it, and waits for
a line on stdin. It then repeatedly sends its own record, which the node already knows, in sealed datagrams. It acks
pings throughout, and finally prints the number of datagrams sent.
"""

import sys
import time
from dataclasses import replace
from pathlib import Path

from shoal.benchmarks.micro.material import make_author
from shoal.benchmarks.micro.peer import PlayedMember, bound_socket
from shoal.node.process import parent_death
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.statement import Record, decode_statement

BURST = 64
"""Datagrams sent between polls of the socket."""
MEETING_TRIES = 100


def flood(peer: PlayedMember, duration_s: float) -> int:
    """Send continuously, and return the number of datagrams sent."""
    packet = Packet((), (Claim(peer.record),))
    until = time.monotonic() + duration_s
    count = 0
    while time.monotonic() < until:
        for _ in range(BURST):
            try:
                peer.send(peer.seal(packet))
            except BlockingIOError:
                continue  # the send buffer is full
            count += 1
        peer.answer_waiting()
    return count


def main(key_file: str, target_file: str, duration_s: float) -> int:
    """Join the target, wait for the start signal, and flood it."""
    parent_death.die_with_parent()
    keyring = parse_key_file(Path(key_file).read_text(encoding="utf-8"))
    target = decode_statement(Path(target_file).read_bytes())
    if not isinstance(target, Record):
        return 2
    connection, address = bound_socket()
    with connection:
        peer = PlayedMember(replace(make_author(keyring, 0), address=address), keyring, connection, target)
        for _ in range(MEETING_TRIES):
            peer.ping()
            time.sleep(0.02)
            if peer.answer_waiting():
                break
        print("ready", peer.author.id.hex(), flush=True)
        sys.stdin.readline()
        print(flood(peer, duration_s), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2], float(sys.argv[3])))
