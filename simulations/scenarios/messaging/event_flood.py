"""event_flood: one member fires large events as fast as it can, until it has overrun the window by a quarter.

During the first part of the flood the network is intact, so any delay is the flood's fault: a member crashes, and
another fires events and changes services. The rest runs under 30% loss. One member is down for the whole flood.
"""

from collections.abc import Iterator

from shoal.protocol.swim.messaging.event_window import SENDER_SIZE_MAX
from shoal.protocol.wire.user_event import EVENT_PAYLOAD_SIZE_MAX
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Fire, Lose, PutFact, Restart
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import PATH_OPTION, choose_path, need, settle_in, share

LOSS = 0.3
FLOOD = 5 * SENDER_SIZE_MAX // (4 * EVENT_PAYLOAD_SIZE_MAX)
INTACT_S = 10.0
"""How long the flood runs without loss. The crash must be detected within this time."""
FLOOD_S = 45.0
EVENT_DELAY_S = 0.25
FACT_DELAY_S = 2.0


def draw(draft: Draft) -> None:
    """Plan the flooder, a quiet sender, a member that crashes and one that misses the flood."""
    need(draft, 5)
    settle_in(draft, draft.rng.choice(("lan", "lan", "local")))
    draft.beginning = "settled"
    flooder, quiet, dying, absent = draft.choose(4)
    draft.at(0.0, Crash(absent))
    draft.at(0.0, Fire(flooder, FLOOD, EVENT_PAYLOAD_SIZE_MAX, FLOOD_S))
    draft.at(draft.between(0.1, 1.0), Crash(dying))
    for number in range(3):
        draft.at(draft.between(1.0, INTACT_S - FACT_DELAY_S), Fire(quiet, 3))
        draft.at(draft.between(1.0, INTACT_S - FACT_DELAY_S), PutFact(quiet, f"web{number}"))
    draft.at(INTACT_S, Lose(FLOOD_S - INTACT_S, (), share(draft, "loss", LOSS)))
    draft.at(FLOOD_S, Restart(absent, seed=quiet))
    draft.lasts_s = FLOOD_S
    bystander = min(set(range(draft.nodes)) - {flooder, quiet, dying, absent})
    choose_path(draft, flooder, bystander)


def judge(run: Run) -> Iterator[str]:
    """Check the delays at the members that stayed up, and that only the absent member lost events, all of the flood."""
    messaging = run.world.messaging
    fires = [planned.fault for planned in run.plan.faults if isinstance(planned.fault, Fire)]
    flooders = {run.nodes[fire.node].id for fire in fires if fire.count == FLOOD}
    for (reader, sender), count in messaging.lost.items():
        if sender not in flooders or not run.nodes[reader].life:
            yield f"{run.nodes[reader].name} lost {count} events of {run.world.by_id[sender].name}"
    for (reader, sender), delay_s in messaging.slowest_s.items():
        if sender not in flooders and not run.nodes[reader].life and delay_s > EVENT_DELAY_S:
            yield f"an event of a quiet sender took {delay_s:.3f} s to reach {run.nodes[reader].name}"
    for reader, delay_s in run.recorder.slowest_fact_s.items():
        if not run.nodes[reader].life and delay_s > FACT_DELAY_S:
            yield f"a service change took {delay_s:.3f} s to reach {run.nodes[reader].name}"
    for detection in run.recorder.detections:
        if detection.after_s > INTACT_S and not any(node.life for node in run.nodes if node.name == detection.observer):
            yield f"{detection.observer} needed {detection.after_s:.3f} s to detect the crash of {detection.subject}"


SCENARIO = Scenario(
    name="event_flood",
    summary="one member floods the cluster with events, while another crashes and a third changes its services",
    promises=(
        "the flooder gets backpressure, and members that stay up deliver every event that was accepted",
        "a member that misses the flood is told how many events it lost, and loses none of another sender",
        "failure detection, service changes and other senders' events are not delayed",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(5, 6),
    reached=("events_backpressure", "events_delivered", "events_lost", "failures", "lost"),
    options={"loss": "the share of datagrams that are lost in the second part", **PATH_OPTION},
)
