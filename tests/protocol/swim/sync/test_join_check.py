"""Whether a candidate may join: its license, the member limit and its name are checked in this order."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import StreamVerdict
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.wire.message import Ack, Ping
from shoal.protocol.wire.statement import Process
from tests.protocol.swim.bench import FIRST, ME, PEER, SUBJECT, advance, deliver_message, messages_to, only, started
from tests.protocol.wire.sample import HOME, author

NEW = author(9)
ELSEWHERE = Address("10.9.9.9", 1)
RUN = Process(FIRST, 1)


def candidate(
    name: str = "new", *, license_id: str = "", address: Address = ELSEWHERE, purpose: Purpose = Purpose.JOIN
) -> Candidate:
    """Return a candidate."""
    return Candidate(NEW.id, NEW.key, name, license_id, address, purpose, RUN)


def verdict(engine: Engine, who: Candidate, *, dialled: bool = False) -> list[StreamVerdict]:
    """Return the verdicts that come at once."""
    return only(StreamVerdict, engine.handle_stream_proposed(0.0, 7, who, dialled=dialled))


def full_cluster() -> Engine:
    """Return an engine with two other members, named n2 and n3."""
    return started(ME, Settings.lan(license_id="acme", members_max=3), *(
        who.record(FIRST, license_id="acme") for who in (PEER, SUBJECT)
    ))  # fmt: skip


@pytest.mark.parametrize(
    ("license_id", "name", "expected"),
    [("", "n2", Refusal.LICENSE_MISMATCH), ("acme", "n2", Refusal.NODE_LIMIT), ("acme", "new", Refusal.NODE_LIMIT)],
)
def test_candidate_is_checked_by_license_then_limit_then_name(license_id: str, name: str, expected: Refusal) -> None:
    """A candidate that fails several checks is refused with the first reason."""
    assert verdict(full_cluster(), candidate(name, license_id=license_id)) == [StreamVerdict(7, expected)]


def test_candidate_that_is_a_live_member_needs_no_seat() -> None:
    """A live member that restarts or syncs is admitted to a full cluster."""
    known = Candidate(PEER.id, PEER.key, "n2", "acme", HOME, Purpose.JOIN, RUN)
    assert verdict(full_cluster(), known) == [StreamVerdict(7, None)]


@pytest.mark.parametrize(("purpose", "dialled"), [(Purpose.SYNC, False), (Purpose.PING, False), (Purpose.JOIN, True)])
def test_candidate_name_is_checked_by_the_responder_of_a_join_only(purpose: Purpose, dialled: bool) -> None:
    """Only the responder of a join checks the candidate's name; a sync between members is never refused for one."""
    engine = started(ME, None, PEER.record(FIRST))
    assert verdict(engine, candidate("n2", purpose=purpose), dialled=dialled) == [StreamVerdict(7, None)]


def test_candidate_with_the_responders_own_name_is_refused_immediately() -> None:
    assert verdict(started(), candidate("n1")) == [StreamVerdict(7, Refusal.NAME_IN_USE)]


@pytest.mark.slow
@pytest.mark.parametrize("answers", [True, False])
def test_candidate_with_a_used_name_waits_for_the_holders_answer(answers: bool) -> None:
    """A candidate with a used name waits for the holder: an ack refuses it, silence admits it.

    A holder that did not answer is accused and evicted.
    """
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    effects = engine.handle_stream_proposed(0.0, 7, candidate("n2"), dialled=False)
    assert only(StreamVerdict, effects) == []
    (ping,) = [message for message in messages_to(effects, PEER.id) if isinstance(message, Ping)]
    if answers:
        assert only(StreamVerdict, deliver_message(engine, 0.1, Ack(ping.number, 0))) == [
            StreamVerdict(7, Refusal.NAME_IN_USE)
        ]
    else:
        assert only(StreamVerdict, advance(engine, 0.51)) == [StreamVerdict(7, None)]
    holder = engine.membership.get(PEER.id)
    assert holder is not None
    assert bool(holder.entry.accusations) == (holder.entry.eviction is not None) == (not answers)


def test_candidate_at_the_address_of_a_live_holder_is_refused() -> None:
    """A candidate that claims the address of its name's holder is admitted only if the holder does not answer."""
    engine = started(ME, None, PEER.record(FIRST, address=ELSEWHERE))
    effects = engine.handle_stream_proposed(0.0, 7, candidate("n2"), dialled=False)
    (ping,) = [message for message in messages_to(effects, PEER.id) if isinstance(message, Ping)]
    assert only(StreamVerdict, deliver_message(engine, 0.1, Ack(ping.number, 0))) == [
        StreamVerdict(7, Refusal.NAME_IN_USE)
    ]


def test_candidate_at_the_address_of_a_silent_holder_supersedes_it() -> None:
    """A candidate at the address of a holder that does not answer supersedes it, and the evidence has the reason.

    So a machine that lost its data directory gets its name back.
    """
    engine = started(ME, None, PEER.record(FIRST, address=ELSEWHERE))
    engine.handle_stream_proposed(0.0, 7, candidate("n2"), dialled=False)
    assert only(StreamVerdict, advance(engine, 0.51)) == [StreamVerdict(7, None)]
    holder = engine.membership.get(PEER.id)
    assert holder is not None
    assert holder.entry.eviction is not None
    assert any("address was taken over" in note.note for note in holder.evidence)
