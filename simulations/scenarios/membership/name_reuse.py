"""name_reuse: a newcomer with a new identity uses the name of a current or former member.

Consul reported a conflict when a name returned at a new address (consul#733, #4806, #4879, #6897, #3902). The cases:

* `apart`: two newcomers with the same name join opposite sides of a partition. After it heals, the older ID keeps the
  name, the other is shown with a suffix, and all existing members publish a conflict event.
* `taken_apart`: a newcomer joins one side of a partition while the name's owner is alive on the other.
* `dead`: the owner died, recently or long ago. The newcomer gets the name even if the failure is still undetected,
  because the responder probes the owner and accuses it when it does not answer.
* `taken`: the owner is alive. The newcomer is rejected, retries for 30 s, and exits.
"""

from collections.abc import Iterator

from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.faults import Crash, Cut, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import changes_of, faults_of, status_at
from shoal.simulations.world import Node

CUT_S = 20.0
NAME = "twin"
HEALED_S = 30.0
"""Probe intervals until both sides list each other as alive again."""
NOTICED_S = 25.0
"""Probe intervals until a dead member is declared failed everywhere."""


def draw(draft: Draft) -> None:
    """Plan the two partition cases and then the others, each with a name that has not been reused yet."""
    interval_s = settle(draft, 4)
    nodes = draft.choose(draft.nodes)
    _draw_apart(draft, nodes)
    at = CUT_S + HEALED_S * interval_s
    seed, dead, long_dead, holder = nodes[0], *draft.choose(3, nodes[0])
    draft.at(at, Crash(dead, host=True))  # an exited process might be failed before the newcomer asks
    draft.at(at + draft.between(0.1, 2.0), Start(seed, name=f"n{dead}"))
    draft.at(at + draft.between(0.0, 3.0), Start(draft.rng.choice((seed, seed, holder)), name=f"n{holder}"))
    draft.at(at, Crash(long_dead))
    draft.at(at + (NOTICED_S + draft.between(0.0, 5.0)) * interval_s, Start(seed, name=f"n{long_dead}"))
    draft.lasts_s = at + 5.0


def _draw_apart(draft: Draft, nodes: tuple[int, ...]) -> None:
    """Partition the cluster, and start newcomers that are each cut off from the other side from the start."""
    place = draft.rng.randint(2, draft.nodes - 2)
    sides = (nodes[:place], nodes[place:])
    draft.at(0.0, Cut(CUT_S, *sides))
    at = draft.between(1.0, 5.0)
    newcomers = [(at, 0, NAME), (at + draft.between(0.1, 5.0), 1, NAME), (draft.between(1.0, 10.0), 1, f"n{nodes[0]}")]
    came: tuple[list[int], list[int]] = ([], [])
    for count, (at, side, name) in enumerate(sorted(newcomers)):
        newcomer = draft.nodes + count
        draft.at(at, Start(sides[side][0], name=name))
        draft.at(at, Cut(CUT_S - at, (newcomer,), (*sides[1 - side], *came[1 - side])))
        came[side].append(newcomer)


def judge(run: Run) -> Iterator[str]:
    """Check each newcomer according to whether it arrived during a partition and whether the name's owner was dead."""
    starts = [(at, fault.name) for at, fault in faults_of(run, Start) if isinstance(fault, Start)]
    cuts = [(at, at + fault.lasts_s) for at, fault in faults_of(run, Cut)]
    died = {run.nodes[fault.concerns[0]].index for _, fault in faults_of(run, Crash)}
    for (at, name), newcomer in zip(starts, run.nodes[run.plan.nodes :], strict=False):
        bearers = [node for node in run.nodes if node.name == name]
        if any(begin <= at < end for begin, end in cuts):
            if newcomer is bearers[-1]:
                there = [node for node in run.members if node.index < run.plan.nodes + len(cuts) - 1]
                yield from _judge_apart(run, there, *bearers)
        else:
            yield from _judge_one(run, bearers[0], newcomer, at, is_dead=bearers[0].index in died)


def _judge_one(run: Run, holder: Node, newcomer: Node, at: float, *, is_dead: bool) -> Iterator[str]:
    if is_dead:
        if not newcomer.running:
            yield f"{newcomer.name} was rejected although the owner of its name was dead"
        for observer in run.members:
            held = status_at(observer, holder)
            if held is not None:
                yield f"{observer.name} lists the former {holder.name} as {held.value}"
            yield from _judge_names(observer, newcomer, holder)
        return
    if newcomer.running or status_at(run.members[0], newcomer) is not None:
        yield f"a newcomer was admitted as {newcomer.name} although the name was in use"
    refusals = [join.refusal for join in newcomer.joins]
    if not refusals or set(refusals) != {Refusal.NAME_IN_USE}:
        yield f"the newcomer {newcomer.name} was rejected with {refusals} instead of a name conflict"
    for observer in run.members:
        doubts = changes_of(run, observer, holder, ChangeKind.SUSPECT, ChangeKind.LEAVE, ChangeKind.CONFLICT)
        if any(observer.clock.virtual(change.at) >= at for change in doubts):
            yield f"{observer.name} suspected {holder.name} when a newcomer claimed its name"


def _judge_apart(run: Run, there: list[Node], holder: Node, rival: Node) -> Iterator[str]:
    for observer in there:
        yield from _judge_names(observer, holder, rival)
        conflict = any(any(changes_of(run, observer, bearer, ChangeKind.CONFLICT)) for bearer in (holder, rival))
        if not conflict:
            yield f"{observer.name} published no conflict event for the two members named {holder.name}"


def _judge_names(observer: Node, holder: Node, other: Node) -> Iterator[str]:
    membership = observer.engine.membership
    kept, beside = membership.get(holder.id), membership.get(other.id)
    if kept is not None and membership.shown_name(kept) != holder.name:
        yield f"{observer.name} shows the owner of {holder.name} as {membership.shown_name(kept)}"
    if beside is not None and not membership.shown_name(beside).startswith(f"{holder.name}~"):
        yield f"{observer.name} shows the other {holder.name} as {membership.shown_name(beside)}"


SCENARIO = Scenario(
    name="name_reuse",
    summary="a newcomer uses the name of a current or former member",
    promises=(
        "a live member's name is rejected, and that member is not suspected",
        "a dead member's name can be reused at once, even before the failure is detected",
        "a member that was replaced is removed from every list",
        "if two members share a name after a partition heals, the older keeps it and all report the conflict",
    ),
    draw=draw,
    judge=judge,
    sizes=(4, 16),
    reached=("fault_start", "crash", "conflicts", "joins", "leaves"),
)
