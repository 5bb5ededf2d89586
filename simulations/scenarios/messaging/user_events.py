"""user_events: members fire events through 30% loss, a pause, restarts, a 60 s partition and a sender's death.

One member forges and alters the others' segments, one does not support events, and one joins late. All events fit in
the window, so none may be lost. The laws check authenticity, order and at-most-once delivery.
"""

from collections.abc import Iterator

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Cut, Fire, ForgeEvents, Lose, Pause, Restart, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import PATH_OPTION, choose_path, need, positive, settle_in, share

LOSS = 0.3
CUT_AT_S, CUT_S = 15.0, 60.0
CUT_OFF_MAX = 10
"""The most members without a role on the smaller side of the partition."""
SIZES = (8, 20, 20, 200, 1_500, 8_192)


def draw(draft: Draft) -> None:
    """Give six nodes a role each, and fire events before, during and after the partition."""
    need(draft, 6)
    settle_in(draft, draft.rng.choice(("lan", "lan", "local")))
    draft.beginning = "settled"
    rng = draft.rng
    steady, dying, paused, restarted, forger, old = draft.choose(6)
    healed_at = CUT_AT_S + positive(draft, "cut_s", CUT_S)
    draft.lasts_s = healed_at + 10.0
    draft.at(0.0, Crash(old))
    draft.at(0.0, Restart(old, seed=steady, messaging=False))
    draft.at(0.0, Lose(positive(draft, "loss_s", draft.lasts_s), (), share(draft, "loss", LOSS)))
    draft.at(0.0, ForgeEvents(forger, CUT_AT_S))
    for sender in (steady, dying, paused, restarted):
        for first, last in ((0.0, 2.0), (2.0, CUT_AT_S), (CUT_AT_S, healed_at), (healed_at, draft.lasts_s)):
            size = rng.choice(SIZES)
            draft.at(draft.between(first, last), Fire(sender, rng.randint(1, 20) if size < 1_000 else 1, size, 5.0))
    draft.at(draft.between(2.0, 8.0), Pause(paused, draft.between(1.0, 6.0)))
    for at in (draft.between(3.0, 8.0), draft.between(CUT_AT_S, healed_at)):
        draft.at(at, Crash(restarted))
        draft.at(at + draft.between(0.1, 5.0), Restart(restarted, seed=steady))
    # The dying sender's last events reach only its own side. The other side must get them from `paused`.
    others = draft.choose(min((draft.nodes - 6) // 2, CUT_OFF_MAX), steady, dying, paused, restarted, forger, old)
    draft.at(CUT_AT_S, Cut(healed_at - CUT_AT_S, (dying, paused, *others), ()))
    dies_at = CUT_AT_S + (healed_at - CUT_AT_S) * draft.between(0.3, 0.9)
    draft.at(CUT_AT_S + 0.5, Fire(dying, 5, 300))
    draft.at(dies_at - 0.01, Fire(dying, 2, 2_000))
    draft.at(dies_at, Crash(dying))
    draft.at(healed_at + 2.0, Start(steady))
    draft.at(draft.lasts_s, Fire(steady))
    choose_path(draft, steady, paused)


def judge(run: Run) -> Iterator[str]:
    """Check that nothing was lost, and count the deliveries that the scenario is meant to cause."""
    messaging, counts = run.world.messaging, run.recorder.counts
    for (reader, sender), count in messaging.lost.items():
        yield f"{run.nodes[reader].name} lost {count} events of {run.world.by_id[sender].name} within the window"
    counts["events_repaired_late"] += sum(
        slowest_s > CUT_AT_S and not run.world.by_id[sender].running
        for (_, sender), slowest_s in messaging.slowest_s.items()
    )


SCENARIO = Scenario(
    name="user_events",
    summary="members fire events through 30% loss, a pause, restarts, a partition, a forger and a sender's death",
    promises=(
        "every member delivers every event once and in order, including those of a sender that died in the partition",
        "forged and altered segments are never delivered",
        "a newcomer gets no old events, and a member that does not support events stays healthy",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.NOBODY,
    sizes=(6, 20),
    reached=("events_delivered", "events_repaired_late", "convictions", "restart", "pause", "cut", "lost"),
    options={
        "loss": "the share of datagrams that are lost",
        "loss_s": "how long they are lost, in seconds; by default, for the whole run",
        "cut_s": "the duration of the partition, in seconds",
        **PATH_OPTION,
    },
)
