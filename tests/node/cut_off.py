"""Cuts a `MemoryNode` off from its peers, and reconnects it."""

import trio

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.evidence import PathKind, PathResult, PathTried
from tests.api.memory_node import MemoryNode, identity


def lose(view: MemoryNode, *numbers: int, has_exited: bool = False) -> None:
    """Declare members failed, with no response from anyone during their suspicion."""
    engine, now = view.node.engine, trio.current_time()
    engine.context.answered_at = now - 1
    path = PathTried(PathKind.STREAM, PathResult.REFUSED if has_exited else PathResult.SILENCE)
    for number in numbers:
        engine.suspicions.accuse(now, engine.membership.writable(identity(number).id), (path,))
        engine.suspicions._declare_failed(now, identity(number).id)
        view.node.driver.perform(engine.context.drain())


def regain(view: MemoryNode, number: int) -> None:
    """Let a member refute its failure and complete a sync."""
    view.set_status(number, Status.ALIVE)
    view.catalog.sync.handle_synced(identity(number).id)
