"""Cuts a `MemoryNode` off from its peers, reconnects it and restarts it."""

from unittest import mock

from shoal.node.storage.members import ClockReading
from shoal.protocol.status import Status
from shoal.protocol.swim.values.evidence import PathKind, PathResult, PathTried
from tests.api import memory_node
from tests.api.memory_node import MemoryNode, identity


def lose(view: MemoryNode, *numbers: int, has_exited: bool = False) -> None:
    """Declare members failed, with no response from anyone during their suspicion."""
    engine, now = view.node.engine, view._tick()
    engine.context.answered_at = now - 10
    path = PathTried(PathKind.STREAM, PathResult.REFUSED if has_exited else PathResult.SILENCE)
    for number in numbers:
        engine.suspicions.accuse(now, engine.membership.writable(identity(number).id), (path,))
        engine.suspicions.declare_failed(now, identity(number).id)
        view.node.driver.perform(engine.context.drain())


def regain(view: MemoryNode, number: int) -> None:
    """Let a member refute its failure and complete a sync."""
    view.set_status(number, Status.ALIVE)
    view.node.peer_feed.handle_synced(identity(number).id)


def wait(view, seconds, *in_sync_with):
    """Let time pass, and then let some members report the same view."""
    view._tick(seconds)
    view.node.peer_feed.advance()
    for number in in_sync_with:
        view.node.peer_feed.handle_synced(identity(number).id)


async def restart(view, down_s=3_600):
    """Return the node after a crash that lost no write. The old one goes on to play the rest of the cluster."""
    view.node.member_list.flush()
    await view.node._state.flush()
    with (
        mock.patch.object(memory_node, "_database_image", view.store._connection.serialize),
        mock.patch.object(ClockReading, "age_s", return_value=down_s),
    ):
        after = MemoryNode(1)
    after._records = view._records
    view._tick(down_s)
    return after
