"""graceful_leave: some members leave, and then exit, stay idle or rejoin later.

In other systems, a member that left was shown as failed or stuck as "leaving" (consul#3706, #13379), and could not
rejoin from the same process (memberlist#217). Here the leave ends within 5 s, gossip spreads it to every member, and no
member is declared failed.
"""

from collections.abc import Iterator
from math import ceil, log2

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.leave import LEAVE_LONGEST_S
from shoal.protocol.swim.sync.anti_entropy import MISMATCH_QUIET_S
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Join, Leave, Lose
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import changes_of, faults_of, seen_after_s, status_at

RETURN_SHARE = 0.3
LOSSY_SHARE = 0.3
"""The fraction of runs that have packet loss, of up to 5%."""


def draw(draft: Draft) -> None:
    """Make up to a third of the members leave, together or in turn. At least one that keeps running rejoins."""
    interval_s = settle(draft, 3)
    at_once = draft.rng.random() < 0.3
    leavers = draft.choose(max(min(2, draft.nodes - 2), round(draft.nodes * draft.between(0.05, 0.34))))
    at = draft.between(0.0, 5.0)
    for node in leavers:
        returns = node == leavers[0]
        stays = returns or draft.rng.random() < 0.5
        draft.at(at, Leave(node, stays=stays))
        if returns or (stays and draft.rng.random() < RETURN_SHARE):
            draft.at(at + draft.between(0.2, 20.0), Join(node, draft.one(*leavers)))
        at += 0.0 if at_once else draft.between(0.1, 4.0) * interval_s
    draft.lasts_s = at + knowledge_longest_s(interval_s, interval_s, draft.nodes)
    if draft.rng.random() < LOSSY_SHARE:
        draft.at(0.0, Lose(draft.lasts_s, (), draft.between(0.01, 0.05)))


def knowledge_longest_s(probe_interval_s: float, gossip_interval_s: float, nodes: int) -> float:
    """Return how long a leave may take to reach every member: the leave itself, gossip and a fallback sync.

    A differing view is noticed at the next successful probe, after a second without broadcasts.
    """
    gossip_s = 2 * (ceil(log2(nodes)) + 1) * gossip_interval_s
    return LEAVE_LONGEST_S + gossip_s + MISMATCH_QUIET_S + 3 * probe_interval_s


def judge(run: Run) -> Iterator[str]:
    """Check that every member promptly lists each leaver as left, and never as failed."""
    settings = run.settings
    longest_s = knowledge_longest_s(settings.probe_interval_s, settings.gossip_interval_s, len(run.nodes))
    returned = {fault.concerns[0] for _, fault in faults_of(run, Join)}
    for left_at, fault in faults_of(run, Leave):
        leaver = run.nodes[fault.concerns[0]]
        for observer in run.members:
            if next(changes_of(run, observer, leaver, ChangeKind.FAILED), None) is not None:
                yield f"{observer.name} declared {leaver.name} failed although it left"
            if leaver.index in returned or observer is leaver:
                continue
            if (held := status_at(observer, leaver)) is not Status.LEFT:
                yield f"{observer.name} lists {leaver.name} as {held.value if held else 'unknown'} although it left"
            first = next(changes_of(run, observer, leaver, ChangeKind.LEAVE), None)
            if first is None or observer.index in returned:
                continue
            after_s = seen_after_s(observer, first, left_at)
            if after_s > longest_s:
                yield f"{observer.name} took {after_s:.1f} s to learn that {leaver.name} had left"


SCENARIO = Scenario(
    name="graceful_leave",
    summary="some members leave, and some of those rejoin",
    promises=(
        "a member that leaves is listed as left everywhere, and never as failed",
        "every member learns of the leave within 5 s, twice log2 n + 1 gossip rounds and a sync",
        "a member that rejoins from the same process is alive again",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("leaves", "fault_join", "fault_leave"),
)
