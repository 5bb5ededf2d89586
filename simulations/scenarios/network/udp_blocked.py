"""udp_blocked: a firewall drops the datagrams of some members, or of all, but not their streams.

In Consul this floods the log with flapping members (consul#2200, #16601). Here the TCP fallback ping succeeds, so no
member is suspected. Changes arrive through the syncs that differing view hashes trigger.
"""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import BlockDatagrams, Crash, Retag
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import changes_of, status_at


def draw(draft: Draft) -> None:
    """Block UDP for one, two or all members, while a tag changes and sometimes another member crashes."""
    interval_s = settle(draft, 3)
    lasts_s = draft.between(20.0, 40.0) * min(2.0, interval_s)
    count = draft.rng.choice((1, 1, 2, draft.nodes))
    blocked = draft.choose(count)
    draft.at(draft.between(0.0, 3.0), BlockDatagrams(lasts_s, blocked))
    changed = draft.one()
    draft.at(draft.between(3.0, 10.0), Retag(changed, "colour", "red"))
    if len(blocked) < draft.nodes - 1 and draft.rng.random() < 0.3:
        draft.at(draft.between(3.0, 10.0), Crash(draft.one(*blocked, changed)))
    draft.lasts_s = lasts_s


def judge(run: Run) -> Iterator[str]:
    """Check that no running member was suspected, and that a crashed one was declared failed everywhere."""
    members = run.members
    for observer in members:
        for subject in members:
            if next(changes_of(run, observer, subject, ChangeKind.SUSPECT), None) is not None:
                yield f"{observer.name} suspected {subject.name}, which is reachable over TCP"
        for dead in (node for node in run.nodes if not node.running):
            if status_at(observer, dead) is not Status.FAILED:
                yield f"{observer.name} does not list {dead.name} as failed"


SCENARIO = Scenario(
    name="udp_blocked",
    summary="UDP is blocked for some members, but TCP still works",
    promises=(
        "no running member is suspected",
        "a member that dies meanwhile is declared failed everywhere",
        "changes reach all members",
        "the firewall is detected",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(5, 20),
    reached=("fault_blockdatagrams", "blocked", "found_blocked", "dials_ping", "dials_sync", "updates"),
)
