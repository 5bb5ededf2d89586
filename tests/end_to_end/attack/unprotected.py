"""Agents with one protection removed, to show that the attack which it stops is one.

`python -m tests.end_to_end.attack.unprotected PROTECTION PYTHON -m shoal ARGUMENTS...` wraps the command of an agent.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from shoal.cli import main
from shoal.node.transport import connection
from shoal.node.transport.stream_slots import StreamSlots
from shoal.protocol.rekey import rotation as key_rotation
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.sync.streams import Streams
from shoal.simulations.processes.cluster import Cluster
from tests.support import ROOT

NO_BOUND = 1 << 40


def _keep_a_full_keyring() -> None:
    """Refuse further keys where the keyring is full, whichever member added those in it."""

    def drop_newest(self: Keyring, _: object) -> None:
        self._remove(max(self._held, key=lambda key_id: (self._held[key_id].added, key_id)))

    Keyring._drop_surplus = drop_newest  # type: ignore[assignment,method-assign]
    key_rotation.KEY_COUNT_MAX += 1  # so that a rotation never makes room


def _serve_in_order() -> None:
    """Serve streams in the order in which they came, without ending one for a later one."""
    StreamSlots._find_surplus = lambda self: next(reversed(self._proven))  # type: ignore[method-assign]


def _compose_at_once() -> None:
    """Compose and queue all frames of a sync as soon as they are requested."""
    go_on = Streams._send_next

    def go_on_to_the_end(self, now, stream, held, exchange) -> None:  # type: ignore[no-untyped-def]
        go_on(self, now, stream, held, exchange)
        while exchange.has_more and self._streams.get(stream) is held:
            go_on(self, now, stream, held, exchange)

    Streams._send_next = go_on_to_the_end  # type: ignore[method-assign]
    connection.QUEUED_MAX = NO_BOUND


PROTECTIONS = {"keys": _keep_a_full_keyring, "places": _serve_in_order, "frames": _compose_at_once}


@contextmanager
def unprotected_cluster(directory: Path, protection: str) -> Iterator[Cluster]:
    """Run two members without one protection."""
    cluster = Cluster(directory)
    try:
        for name in ("n1", "n2"):
            agent = cluster.make(name)
            agent.launcher = (sys.executable, "-m", "tests.end_to_end.attack.unprotected", protection)
            agent.environ = {"PYTHONPATH": str(ROOT)}
        cluster.start_made()
        yield cluster
    finally:
        cluster.take_down()


if __name__ == "__main__":
    PROTECTIONS[sys.argv[1]]()
    sys.argv = ["shoal", *sys.argv[5:]]
    main()
