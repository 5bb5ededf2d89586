"""queries: members send queries and direct messages through 30% loss, duplication and reordering.

At first all members run, so every request must succeed before its timeout. Then one member crashes, one restarts and
one is paused while requests are in flight. The laws check that each outcome is the true one.
"""

from collections.abc import Iterator

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Ask, Crash, Disorder, Lose, Pause, Restart, SendMessage
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import PATH_OPTION, choose_path, need, settle_in, share

LOSS = 0.3
TIMEOUT_S = 20.0
"""The timeout of the requests that must succeed. The process faults begin after it."""
SHORT_TIMEOUT_S = 5.0
SIZE_MAX = 65_536
SIZES = (8, 100, 1_500, 5_000)


def draw(draft: Draft) -> None:
    """Plan requests among healthy members, and then requests that meet a fault."""
    need(draft, 5)
    settle_in(draft, draft.rng.choice(("lan", "lan", "local")))
    draft.beginning = "settled"
    rng = draft.rng
    asker, dying, paused, restarted, old = draft.choose(5)
    trouble_at = TIMEOUT_S + 3.0
    draft.lasts_s = trouble_at + 10.0
    draft.at(0.0, Crash(old))
    draft.at(0.0, Restart(old, seed=asker, messaging=False))
    draft.at(2.0, Lose(draft.lasts_s, (), share(draft, "loss", LOSS)))
    draft.at(2.0, Disorder(draft.lasts_s, 0.05, 0.05, 0.5))
    draft.at(2.0, SendMessage(asker, paused, SIZE_MAX, TIMEOUT_S))
    draft.at(2.0, SendMessage(asker, old, 100, SHORT_TIMEOUT_S))
    for node in (asker, restarted):
        draft.at(draft.between(2.0, 3.0), Ask(node, rng.choice(SIZES), TIMEOUT_S, draft.choose(1)))
        draft.at(draft.between(2.0, 3.0), SendMessage(node, draft.one(node, old), rng.choice(SIZES), TIMEOUT_S))
    for target in (dying, paused, restarted):
        for earliest_s in (0.0, 0.01, 0.3):
            at = trouble_at - draft.between(earliest_s, 0.01 + 2 * earliest_s)
            draft.at(at, SendMessage(asker, target, rng.choice(SIZES), SHORT_TIMEOUT_S))
    draft.at(trouble_at - 0.02, Ask(asker, rng.choice(SIZES), SHORT_TIMEOUT_S, silent=(draft.one(old),)))
    draft.at(trouble_at - 0.02, Ask(restarted, 100, SHORT_TIMEOUT_S))
    draft.at(trouble_at, Crash(dying))
    draft.at(trouble_at, Pause(paused, draft.between(1.0, 8.0)))
    draft.at(trouble_at, Crash(restarted))
    draft.at(trouble_at + draft.between(0.1, 1.0), Restart(restarted, seed=asker))
    draft.at(trouble_at + 1.0, Ask(restarted, 100, SHORT_TIMEOUT_S))
    draft.at(trouble_at + 1.0, SendMessage(asker, dying, 100, SHORT_TIMEOUT_S))
    choose_path(draft, asker, paused)


def judge(run: Run) -> Iterator[str]:
    """Check that the requests among healthy members succeeded before their timeout."""
    messaging = run.world.messaging
    for message in messaging.messages.values():
        if message.timeout_s == TIMEOUT_S and not message.is_acknowledged:
            yield f"a message of {len(message.payload)} bytes from {message.sender.name} to a healthy member failed"
    for query in messaging.queries.values():
        if query.timeout_s != TIMEOUT_S:
            continue
        if query.unfinished:
            yield f"{len(query.unfinished)} healthy members did not finish a query from {query.sender.name}"
        elif query.ended_at is None or query.ended_at >= query.started_at + TIMEOUT_S:
            yield f"a query from {query.sender.name} waited for its timeout although every member had finished"


SCENARIO = Scenario(
    name="queries",
    summary="members send queries and direct messages through 30% loss, a crash, a restart and a pause",
    promises=(
        "among healthy members, every message is acknowledged and every query ends before its timeout",
        "a message arrives once, or its sender gets an error",
        "a query names exactly the members that did not respond",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.NOBODY,
    sizes=(5, 12),
    reached=("messages_acked", "messages_failed", "query_responses", "queries_finished", "queries_timed_out", "lost"),
    options={"loss": "the share of datagrams that are lost", **PATH_OPTION},
)
