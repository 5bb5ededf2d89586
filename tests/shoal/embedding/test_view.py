"""The copy of the member list that programs read follows the engine incrementally."""

from random import Random
from types import SimpleNamespace

import pytest

from shoal.api.facade.members import Members
from shoal.embedding.member import convert_member
from shoal.embedding.view import MembersView
from shoal.node.events.bus import EventBus
from shoal.node.view.member_list import MemberList
from shoal.protocol.wire.statement import Statement
from tests.protocol.swim.bench import FIRST, ME, PEER, SUBJECT, changes, deliver_claim, started
from tests.protocol.wire.sample import author
from tests.support.work import count_lines


class Viewed:
    """An engine, and a view of its members."""

    def __init__(self, *known: Statement) -> None:
        self.engine = engine = started(ME, None, PEER.record(FIRST), *known)
        state = SimpleNamespace(store=SimpleNamespace(read=lambda *_: []))
        node = SimpleNamespace(
            engine=engine,
            membership=engine.membership,
            member_list=MemberList(SimpleNamespace(engine=engine, subscribe=lambda *_, **__: None), state),
            catalog=SimpleNamespace(of=lambda _: SimpleNamespace(coordinate=None)),
            unix_time=float,
        )
        self.facade = SimpleNamespace(members=Members(node), events=EventBus(0, float))
        self.view = MembersView()
        self.view.start(self.facade)

    def receive(self, *statements: Statement) -> None:
        """Merge statements, then pass their changes to the view as one batch."""
        for statement in statements:
            for change in changes(deliver_claim(self.engine, 0.0, statement)):
                self.facade.events.add(0.0, change)
        self.view.catch_up(self.facade)


def test_readers_learn_of_a_gap_after_an_error(monkeypatch):
    viewed = Viewed()
    subscription = viewed.view.subscribe(lambda: None)
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):
        patch.setattr(viewed.view, "_change", lambda *_: 1 / 0)
        viewed.receive(SUBJECT.record(FIRST))
    viewed.receive()
    assert type(subscription.take()).__name__ == "Lost"
    assert len(viewed.view.members()) == 3


def test_join_and_removal_in_one_batch_emits_no_change() -> None:
    """Reading a change without a member would raise."""
    viewed = Viewed()
    subscription = viewed.view.subscribe(lambda: None)
    viewed.receive(SUBJECT.record(FIRST), PEER.revoke(SUBJECT.id))
    assert subscription.take() is None


@pytest.mark.parametrize("seed", range(5))
def test_incremental_view_matches_a_fresh_view_under_name_conflicts(seed: int) -> None:
    rng, viewed = Random(seed), Viewed()
    for step in range(FIRST, FIRST + 100, 2):
        statements: list[Statement] = []
        for who in map(author, rng.sample(range(10, 16), rng.randint(1, 3))):
            if rng.random() < 0.2:
                statements += [PEER.revoke(who.id, step), PEER.revoke(who.id, step + 1, revoked=False)]
            else:
                has_left = viewed.engine.membership.is_live(who.id) and rng.random() < 0.3
                statements.append(who.record(step, name=rng.choice("ab"), has_left=has_left, start=step))
        viewed.receive(*statements)
        assert viewed.view.members() == list(map(convert_member, viewed.facade.members.all()))


@pytest.mark.parametrize("has_left", [False, True])
def test_new_member_does_not_rebuild_other_members(has_left: bool) -> None:
    """Members that share its name are checked at most once each, even if it arrived without an event."""
    count = 200
    viewed = Viewed(*(author(1_000 + number).record(FIRST, name="same") for number in range(count)))
    record = SUBJECT.record(FIRST, name="same", has_left=has_left)
    assert count_lines(lambda: viewed.receive(record)) < 1_500 + 5 * count
