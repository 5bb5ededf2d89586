"""partition_heal: the cluster splits in two or three for a minute, an hour, 25 hours or 8 days, and then heals.

In other systems a long partition never heals: memberlist forgets the other side after 30 s, Serf after 24 h and Consul
after 72 h (memberlist#222, serf#605, metallb#589). Shoal reaps failed members after 24 h, but keeps them in the address
book and retries them indefinitely.

Of 200 generated partitions, 146 last a minute (five in the wan profile), 50 an hour, 3 last 25 hours and one 8 days.
Eight days take millions of events, so long runs use the wan profile, which probes every 5 s, and few nodes: at most 5
for an hour, and 4 for days, with at least two per side.
"""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import DAY_S
from shoal.simulations.faults import Cut
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, positive, settle, settle_in
from shoal.simulations.scenarios.observations import changes_of, shortest_suspicion_s
from shoal.simulations.world import Node

MINUTE_S, HOUR_S = 60.0, 3_600.0
DAY_AND_HOUR_S, EIGHT_DAYS_S = 90_000.0, 691_200.0
SHARES = ((0.73, MINUTE_S), (0.98, HOUR_S), (0.995, DAY_AND_HOUR_S), (1.0, EIGHT_DAYS_S))
"""The cumulative fraction of seeds for each partition duration."""
HOUR_NODES_MAX, DAYS_NODES_MAX = 5, 4
"""The size limit for a randomly chosen long partition."""


def draw(draft: Draft) -> None:
    """Plan the partition's duration and sides."""
    need(draft, 4)
    share = draft.rng.random()
    drawn_s = next(cut_s for upto, cut_s in SHARES if share <= upto)
    cut_s = positive(draft, "cut_s", drawn_s)
    if cut_s <= MINUTE_S:
        interval_s = settle(draft, 4)
        if "cut_s" not in draft.options:  # in the wan profile a minute is only twelve probes, too few for all verdicts
            cut_s *= interval_s
    else:
        settle_in(draft, "wan")
        if "cut_s" not in draft.options:
            draft.nodes = min(draft.nodes, HOUR_NODES_MAX if cut_s <= HOUR_S else DAYS_NODES_MAX)
    nodes = draft.choose(draft.nodes)
    part_count = 3 if draft.nodes >= 9 and draft.rng.random() < 0.3 else 2
    places = sorted(draft.rng.sample(range(2, draft.nodes - 1), part_count - 1))
    began = draft.between(0.0, 5.0)
    for begin, end in zip([0, *places], [*places, draft.nodes], strict=True):
        if end < draft.nodes:  # the last part is cut off by the others' cuts
            draft.at(began, Cut(cut_s, tuple(sorted(nodes[begin:end])), tuple(sorted(nodes[end:]))))
    draft.lasts_s = began + cut_s


def sides(run: Run) -> list[frozenset[int]]:
    """Return the node indexes of each side."""
    cuts = [planned.fault for planned in run.plan.faults if isinstance(planned.fault, Cut)]
    return [*(frozenset(cut.sources) for cut in cuts), frozenset(cuts[-1].targets)] if cuts else []


def judge(run: Run) -> Iterator[str]:
    """Check that each side declared the other failed, if there was time, and none of its own members."""
    parts = sides(run)
    part_of = {index: place for place, part in enumerate(parts) for index in part}
    cut_s = max((planned.fault.lasts_s for planned in run.plan.faults), default=0.0)
    for observer in run.nodes:
        for subject in run.nodes:
            if observer is subject:
                continue
            if part_of.get(observer.index) == part_of.get(subject.index):
                if any(c.status is Status.FAILED for c in changes_of(run, observer, subject, ChangeKind.FAILED)):
                    yield f"{observer.name} declared {subject.name} failed although both were on the same side"
            else:
                yield from _judge_across(run, observer, subject, cut_s)


def noticed_longest_s(run: Run) -> float:
    """Return how long one side may take to declare the other failed.

    Half of a prober's relays are silent too, so its awareness may be at its worst (Lifeguard 4.1) until it has
    probed every member. A side may also be too small for confirmations.
    """
    settings, nodes = run.settings, len(run.nodes)
    asked_s = settings.awareness_max * 2 * nodes * settings.probe_interval_s
    return asked_s + settings.suspicion_beta * shortest_suspicion_s(run, nodes)


def _judge_across(run: Run, observer: Node, subject: Node, cut_s: float) -> Iterator[str]:
    kinds = {change.kind for change in changes_of(run, observer, subject, *ChangeKind)}
    longest_s = noticed_longest_s(run)
    if cut_s > longest_s and ChangeKind.FAILED not in kinds:
        yield f"{observer.name} never declared {subject.name} failed during a partition of {cut_s:g} s"
    if ChangeKind.FAILED in kinds and ChangeKind.JOIN not in kinds:
        yield f"{observer.name} published no event for the return of {subject.name}"
    if cut_s > run.settings.reap_after_s + HOUR_S / 2 and ChangeKind.REAP not in kinds:
        yield f"{observer.name} never reaped {subject.name} during a partition of {cut_s / DAY_S:.1f} days"


SCENARIO = Scenario(
    name="partition_heal",
    summary="the cluster splits into two or three parts for a minute to 8 days, then heals",
    promises=(
        "each side declares the other side failed, but none of its own members",
        "unreachable members are reaped after 24 h",
        "after a partition of any length, all members are alive again within the convergence bound",
    ),
    draw=draw,
    judge=judge,
    sizes=(4, 24),
    reached=("fault_cut", "cut", "failures", "retries", "joins"),
    options={"cut_s": "duration of the partition in seconds, such as 60, 3600, 90000 (25 h) or 691200 (8 days)"},
)
