"""address_reuse: a new identity takes a dead member's address, as is common in clouds and containers.

The new node cannot answer for the dead one (serf#115), because it cannot decrypt datagrams sealed for it. The failure
is therefore detected, and the two are never confused. If the dead member returns elsewhere, both are listed at the
right addresses.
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
"""Probe intervals in which a crash is usually detected."""


def draw(draft: Draft) -> None:
    """Plan two crashes and a newcomer at each address. One crashed member returns elsewhere.

    A newcomer may reuse the name of the member that stays down. The other is down briefly, or until it is suspected.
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
    """Check that no node confuses a newcomer with the previous owner of its address."""
    newcomers = run.nodes[run.plan.nodes :]
    for observer in run.members:
        for node in newcomers:
            if observer is not node and not node.running:
                yield f"{node.name} did not remain a member"
        for dead in (node for node in run.nodes if not node.running and node not in newcomers):
            held = status_at(observer, dead)
            is_replaced = any(node.name == dead.name for node in newcomers)
            if held not in ((None,) if is_replaced else (Status.FAILED, Status.LEFT)):
                yield f"{observer.name} lists dead member {dead.name} as {held.value if held else 'unknown'}"


SCENARIO = Scenario(
    name="address_reuse",
    summary="a new identity reuses a dead member's address",
    promises=(
        "the dead member is listed as failed or left, or is removed if the newcomer has its name",
        "the newcomer is listed as alive at that address",
        "a previous owner that returns elsewhere is listed at its new address",
        "no running member is declared failed, except the one that had crashed",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    reached=("crash", "fault_start", "restart", "failures"),
)
