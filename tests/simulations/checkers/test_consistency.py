"""The consistency checker, with engines in which one component misses an update."""

from collections.abc import Callable

import pytest

from shoal.protocol.swim.detector.probe_ring import ProbeRing
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.gossip.broadcast_queue import BroadcastKey, BroadcastQueue
from shoal.protocol.swim.members.live_set import LiveSet
from shoal.protocol.swim.members.name_index import NameIndex
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.swim.timers import Timer, TimerQueue
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from tests.simulations.checkers.checker_harness import CheckerHarness

replace, arm, discard = ViewHash.replace, TimerQueue.arm, NameIndex.discard
put = BroadcastQueue._put


def _forget_who_goes(self: ViewHash, id: MemberId, old_mark: bytes, new_mark: bytes) -> None:
    replace(self, id, old_mark, new_mark if new_mark else old_mark)


def _same_bucket(self: ViewHash, id: MemberId, old_mark: bytes, new_mark: bytes) -> None:
    replace(self, MemberId(bytes(16)), old_mark, new_mark)


def _put_and_count_again(self: BroadcastQueue, key: BroadcastKey, broadcast: Claim, size: int, sent: int) -> None:
    put(self, key, broadcast, size, sent)
    self.size += size


def _arm_no_reap(self: TimerQueue, at: float, timer: Timer, about: MemberId | int | None = None) -> None:
    if timer is not Timer.REAP:
        arm(self, at, timer, about)


def _clear_but_the_timer(self: SuspicionTable, id: MemberId) -> None:
    self._suspicions.pop(id, None)


def _keep_dead_bearers(self: NameIndex, name: str, id: MemberId, *, live: bool) -> None:
    if live:
        discard(self, name, id, live=live)


DEFECTS: dict[str, tuple[type, str, Callable[..., object]]] = {
    "view hash keeps pruned members": (ViewHash, "replace", _forget_who_goes),
    "view hash counts all in one bucket": (ViewHash, "replace", _same_bucket),
    "live list keeps the dead": (LiveSet, "remove", lambda self, id: None),
    "names keep the pruned": (NameIndex, "discard", _keep_dead_bearers),
    "broadcasts are counted twice": (BroadcastQueue, "_put", _put_and_count_again),
    "ring misses newcomers": (ProbeRing, "add", lambda self, id: None),
    "nobody is reaped": (TimerQueue, "arm", _arm_no_reap),
    "the refuted keep their timer": (SuspicionTable, "clear", _clear_but_the_timer),
    "suspicions have no timer": (SuspicionTable, "_arm", lambda self, now, id, suspicion: None),
}


@pytest.mark.slow
@pytest.mark.parametrize("defect", DEFECTS)
def test_parts_agree_reports_a_component_that_misses_an_update(monkeypatch: pytest.MonkeyPatch, defect: str) -> None:
    where, method, broken = DEFECTS[defect]
    monkeypatch.setattr(where, method, broken)
    harness = CheckerHarness()
    world, nodes = harness.world, harness.nodes
    world.block(nodes[3], 4.0)
    harness.crash(nodes[4], 20.0)
    world.perform(nodes[0], "force-leave", nodes[0].engine.force_leave(world.now, nodes[4].id, prune=True))
    world.run(3.0)
    assert harness.complainers() == {"parts-agree"}
