"""address_reuse: a dead member's address is taken by another identity, as clouds and containers do.

The next node there answers, but not as the dead one (serf#115): datagrams sealed for one do not open for the other. So
the dead member is detected, the newcomer is not mistaken for it, and when the dead one comes back elsewhere, both are
listed where they are.
"""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Restart, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import status_at

NOTICED_S = 20.0
"""Probe intervals after which a death is mostly noticed; one whose name was taken soon is left, and never failed."""


def draw(draft: Draft) -> None:
    """Draw two deaths, and newcomers at both addresses: one of the dead returns elsewhere, the other never.

    A newcomer may have the name of the member that stays away. The other is gone for a moment, or until it is
    suspected.
    """
    interval_s = settle(draft, 4)
    returning, dead, seed = draft.choose(3)
    at = draft.between(0.0, 3.0)
    takes_name = draft.rng.random() < 0.5
    for victim in (returning, dead):
        draft.at(at, Crash(victim))
        taken_at = at + draft.between(0.2, draft.rng.choice((1.0, 20.0))) * interval_s
        name = f"n{victim}" if victim == dead and takes_name else None
        draft.at(taken_at, Start(seed, name=name, address_of=victim))
        if victim == returning:
            again_at = taken_at + draft.between(NOTICED_S if takes_name else 0.2, 30.0) * interval_s
            draft.at(again_at, Restart(victim, address=f"10.200.0.{victim + 1}", seed=draft.rng.choice((None, seed))))
        at += draft.between(0.0, 5.0) * interval_s
    draft.lasts_s = 5.0


def judge(run: Run) -> Iterator[str]:
    """Nobody takes one for the other."""
    newcomers = run.nodes[run.plan.nodes :]
    for observer in run.members:
        for node in newcomers:
            if observer is not node and not node.running:
                yield f"{node.name} did not remain a member"
        for dead in (node for node in run.nodes if not node.running and node not in newcomers):
            held = status_at(observer, dead)
            if held not in (Status.FAILED, Status.LEFT):
                yield f"{observer.name} lists dead member {dead.name} as {held.value if held else 'unknown'}"


SCENARIO = Scenario(
    name="address_reuse",
    summary="a new identity reuses a dead member's address",
    promises=(
        "the dead member is listed as failed or left, and the newcomer as alive at that address",
        "a previous owner that returns elsewhere is listed at its new address",
        "no running member is declared failed, except the one that had crashed",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    reached=("crash", "fault_start", "restart", "failures"),
)
