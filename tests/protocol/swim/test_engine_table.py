"""Every status with every statement: the member's next status, and the changes that are published."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.engine import Engine
from shoal.protocol.wire.message import Ack, Forgotten, Ping
from shoal.protocol.wire.statement import Accusation, Record, Statement
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    deliver_claim,
    deliver_message,
    kinds,
    messages_to,
    started,
    statements_to,
    status,
)
from tests.protocol.wire.sample import author

ALIVE, SUSPECT, FAILED, LEFT = Status.ALIVE, Status.SUSPECT, Status.FAILED, Status.LEFT
JOIN, UPDATE, RESTART, REAP, LEAVE = (
    ChangeKind.JOIN,
    ChangeKind.UPDATE,
    ChangeKind.RESTART,
    ChangeKind.REAP,
    ChangeKind.LEAVE,
)
NOW = 1.0

ABOUT = SUBJECT.id
INPUTS: dict[str, Statement] = {
    "older record": SUBJECT.record(FIRST - 1),
    "equal record": SUBJECT.record(FIRST),
    "newer record": SUBJECT.record(FIRST + 1),
    "newer record, other tags": SUBJECT.record(FIRST + 1, tags={"a": "b"}),
    "newer record, other start": SUBJECT.record(FIRST + 1, start=2),
    "older leave": SUBJECT.record(FIRST - 1, has_left=True),
    "equal leave": SUBJECT.record(FIRST, has_left=True),
    "newer leave": SUBJECT.record(FIRST + 1, has_left=True),
    "older accusation": ACCUSER.accuse(ABOUT, FIRST - 1),
    "held accusation": ACCUSER.accuse(ABOUT, FIRST),
    "another's accusation": author(9).accuse(ABOUT, FIRST),
    "newer accusation": ACCUSER.accuse(ABOUT, FIRST + 1),
    "older eviction": PEER.evict(ABOUT, FIRST - 1),
    "eviction": PEER.evict(ABOUT, FIRST),
    "newer eviction": PEER.evict(ABOUT, FIRST + 1),
    "prune": PEER.evict(ABOUT, FIRST, prune=True),
}


def in_state(state: str) -> Engine:
    """Return an engine that lists the subject in a state, at incarnation 5."""
    engine = started(ME, None, PEER.record(FIRST))
    if state == "unknown":
        return engine
    deliver_claim(engine, 0.5, SUBJECT.record(FIRST))
    if state in ("suspect", "failed", "evicted", "forgotten"):
        deliver_claim(engine, 0.5, ACCUSER.accuse(ABOUT, FIRST))
    if state in ("failed", "evicted", "forgotten"):
        engine.suspicions.declare_failed(0.5, ABOUT)
    if state in ("evicted", "forgotten"):
        deliver_claim(engine, 0.5, PEER.evict(ABOUT, FIRST, prune=state == "forgotten"))
    if state == "left":
        deliver_claim(engine, 0.5, SUBJECT.record(FIRST, has_left=True))
    engine.context.drain()
    return engine


STATES: dict[str, Status | None] = {
    "unknown": None,
    "alive": ALIVE,
    "suspect": SUSPECT,
    "failed": FAILED,
    "left": LEFT,
    "evicted": LEFT,
    "forgotten": None,
}

EXPECTED: dict[str, dict[str, tuple[Status | None, list[ChangeKind]]]] = {
    "unknown": {
        "older record": (ALIVE, [JOIN]),
        "equal record": (ALIVE, [JOIN]),
        "newer record": (ALIVE, [JOIN]),
        "newer record, other tags": (ALIVE, [JOIN]),
        "newer record, other start": (ALIVE, [JOIN]),
        "older leave": (LEFT, []),
        "equal leave": (LEFT, []),
        "newer leave": (LEFT, []),
    },
    "alive": {
        "newer record, other tags": (ALIVE, [UPDATE]),
        "newer record, other start": (ALIVE, [RESTART]),
        "equal leave": (LEFT, [LEAVE]),
        "newer leave": (LEFT, [LEAVE]),
        "held accusation": (SUSPECT, [ChangeKind.SUSPECT]),
        "another's accusation": (SUSPECT, [ChangeKind.SUSPECT]),
    },
    "suspect": {
        "newer record": (ALIVE, [ChangeKind.ALIVE]),
        "newer record, other tags": (ALIVE, [ChangeKind.ALIVE, UPDATE]),
        "newer record, other start": (ALIVE, [RESTART]),
        "equal leave": (LEFT, [LEAVE]),
        "newer leave": (LEFT, [LEAVE]),
    },
    "failed": {
        "newer record": (ALIVE, [JOIN]),
        "newer record, other tags": (ALIVE, [JOIN]),
        "newer record, other start": (ALIVE, [JOIN]),
        "equal leave": (LEFT, [LEAVE]),
        "newer leave": (LEFT, [LEAVE]),
        "eviction": (LEFT, [LEAVE]),
        "prune": (None, [LEAVE, REAP]),
    },
    "left": {
        "newer record": (ALIVE, [JOIN]),
        "newer record, other tags": (ALIVE, [JOIN]),
        "newer record, other start": (ALIVE, [JOIN]),
        "prune": (None, [REAP]),
    },
    "evicted": {
        "newer record": (ALIVE, [JOIN]),
        "newer record, other tags": (ALIVE, [JOIN]),
        "newer record, other start": (ALIVE, [JOIN]),
        "prune": (None, [REAP]),
    },
    "forgotten": {
        "newer record": (ALIVE, [JOIN]),
        "newer record, other tags": (ALIVE, [JOIN]),
        "newer record, other start": (ALIVE, [JOIN]),
        "newer leave": (LEFT, []),
    },
}
"""The combinations that change something; after every other input the status stays and nothing is published."""

CELLS = [(state, name) for state in STATES for name in INPUTS]


@pytest.mark.parametrize("state", STATES)
def test_engine_table_states_have_their_status(state: str) -> None:
    assert status(in_state(state)) is STATES[state]


@pytest.mark.parametrize(("state", "name"), CELLS, ids=[f"{state}-{name}" for state, name in CELLS])
def test_statement_causes_the_expected_status_and_changes(state: str, name: str) -> None:
    engine = in_state(state)
    effects = deliver_claim(engine, NOW, INPUTS[name])
    expected = EXPECTED[state].get(name, (STATES[state], []))
    assert (status(engine), kinds(effects)) == expected
    assert engine.membership.live_count == 2 + (expected[0] in (ALIVE, SUSPECT))


@pytest.mark.parametrize(("state", "name"), CELLS, ids=[f"{state}-{name}" for state, name in CELLS])
def test_engine_ignores_a_repeated_statement(state: str, name: str) -> None:
    engine = in_state(state)
    deliver_claim(engine, NOW, INPUTS[name])
    root = engine.membership.hash.digest
    assert kinds(deliver_claim(engine, NOW, INPUTS[name])) == []
    assert engine.membership.hash.digest == root


@pytest.mark.parametrize("state", ["alive", "suspect", "failed", "left", "evicted"])
@pytest.mark.parametrize("name", ["older record", "older leave", "older accusation", "older eviction"])
def test_engine_answers_an_outdated_statement_once(state: str, name: str) -> None:
    """An outdated statement is answered once, with the subject's record and all that counts against it."""
    engine = in_state(state)
    answer = statements_to(deliver_claim(engine, NOW, INPUTS[name]), PEER.id)
    member = engine.membership.get(ABOUT)
    assert member is not None
    assert [claim.statement for claim in member.claims(NOW)] == answer
    assert statements_to(deliver_claim(engine, NOW, INPUTS[name]), PEER.id) == []


def test_engine_sends_forgotten_to_the_subject_only() -> None:
    """A reaped member that sends its old record learns that it was forgotten; a third member learns nothing."""
    engine = in_state("failed")
    engine.reaper.handle_timer(NOW + 86_401, ABOUT)
    engine.context.drain()
    for sender, expected in ((PEER, []), (SUBJECT, [Forgotten(ABOUT, FIRST)])):
        effects = deliver_claim(engine, NOW, INPUTS["equal record"], sender=sender)
        assert messages_to(effects, ABOUT) == expected
        assert messages_to(effects, PEER.id) == []


def ping_from_subject(state: str) -> tuple[list[Statement], list[object]]:
    """Ping the engine from the subject; return the statements and the messages of the answer."""
    engine = in_state(state)
    engine.gossip.queue.drop(ABOUT)
    effects = deliver_message(engine, NOW, Ping(7), sender=SUBJECT)
    return statements_to(effects, ABOUT), list(messages_to(effects, ABOUT))


@pytest.mark.parametrize("state", ["suspect", "failed", "evicted"])
def test_engine_answers_a_ping_of_an_accused_member_with_the_accusation(state: str) -> None:
    """A ping of an accused member is answered with the accusation and a Forgotten, so that it can refute at once."""
    claims, messages = ping_from_subject(state)
    assert ACCUSER.accuse(ABOUT, FIRST) in claims
    assert (PEER.evict(ABOUT, FIRST) in claims) == (state == "evicted")
    assert [type(message) for message in messages] == [Ack, Forgotten]


def test_engine_answers_a_ping_of_a_left_member_with_its_left_record() -> None:
    """A ping of a member that left is answered with its left record, which it refutes if it has returned."""
    claims, _ = ping_from_subject("left")
    assert [claim for claim in claims if isinstance(claim, Record) and claim.has_left]


def test_engine_answers_a_ping_of_the_alive_with_an_ack_only() -> None:
    claims, messages = ping_from_subject("alive")
    assert not [claim for claim in claims if isinstance(claim, Accusation)]
    assert len(messages) == 1


def test_engine_answers_a_ping_of_a_reaped_member_with_forgotten() -> None:
    """A ping of a reaped member is answered with the forgotten incarnation: its address is still in the book."""
    engine = in_state("failed")
    engine.reaper.handle_timer(NOW + 86_401, ABOUT)
    assert status(engine) is None
    engine.context.drain()
    messages = messages_to(deliver_message(engine, NOW, Ping(7), sender=SUBJECT), ABOUT)
    assert Forgotten(ABOUT, FIRST) in messages


def test_engine_broadcasts_only_news() -> None:
    engine = in_state("alive")
    engine.gossip.queue.drop(ABOUT)
    deliver_claim(engine, NOW, INPUTS["equal record"])
    deliver_claim(engine, NOW, INPUTS["older record"])
    assert [key for key in engine.gossip.queue._sent if key[0] == ABOUT] == []
    deliver_claim(engine, NOW, INPUTS["newer record"])
    assert [key for key in engine.gossip.queue._sent if key[0] == ABOUT]
