"""An engine without a network: tests call its inputs, and read the effects that it returns."""

from collections.abc import Callable
from random import Random

from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, Changed, ChangeKind, Effect, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.own_record import Profile
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.push_pull import PushPullSync
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Message, Packet, StreamMessage
from shoal.protocol.wire.statement import Statement
from tests.protocol.wire.sample import Author, author

ME, PEER, SUBJECT, ACCUSER = author(1), author(2), author(3), author(4)
FIRST = 5
"""The incarnation of every member's first record."""


def profile_of(who: Author, *, start: int = 1, tags: dict[str, str] | None = None, license_id: str = "") -> Profile:
    """Return the profile of a test's member."""
    return Profile(
        id=who.id,
        public_key=who.key,
        name=f"n{who.key[0]}",
        address=Address("10.0.0.1", 7000 + who.key[0]),
        start=start,
        version="1",
        license_id=license_id,
        tags=tags or {},
    )


def make_engine(
    who: Author = ME,
    settings: Settings | None = None,
    *,
    seed: int = 1,
    incarnation: int = FIRST,
    shared_view: SharedView = EMPTY_VIEW,
) -> Engine:
    """Return an engine that is not started.

    Without settings it neither corroborates nor probes a last time before it declares a member failed.
    """
    chosen = settings or Settings.lan(final_probe=False, corroborate=False)
    profile = profile_of(who, license_id=chosen.license_id)
    return Engine(profile, chosen, incarnation=incarnation, sign=who.sign, rng=Random(seed), shared_view=shared_view)


def started(who: Author = ME, settings: Settings | None = None, *known: Statement) -> Engine:
    """Return an engine started at time 0 that has merged some statements; the effects so far are discarded."""
    engine = make_engine(who, settings)
    engine.start(0.0)
    for statement in known:
        deliver_claim(engine, 0.0, statement)
    return engine


def deliver_claim(
    engine: Engine, now: float, statement: Statement, *, sender: Author = PEER, age_s: int = 0
) -> list[Effect]:
    """Deliver a packet with one claim to the engine."""
    return engine.handle_packet(now, sender.id, Packet((), (Claim(statement, age_s),)))


def deliver_message(engine: Engine, now: float, message: Message, *, sender: Author = PEER) -> list[Effect]:
    """Deliver a packet with one message to the engine."""
    return engine.handle_packet(now, sender.id, Packet((message,)))


def advance(engine: Engine, until: float) -> list[Effect]:
    """Call the engine's timer at each deadline up to a time; return all effects."""
    effects: list[Effect] = []
    while (due := engine.next_deadline()) is not None and due <= until:
        effects += engine.handle_timer(due)
    return effects


def only[E](kind: type[E], effects: list[Effect]) -> list[E]:
    """Return the effects of one kind."""
    return [effect for effect in effects if isinstance(effect, kind)]


def changes(effects: list[Effect], id: MemberId | None = None) -> list[Change]:
    """Return the member changes among the effects, about one member if its id is given."""
    return [effect.change for effect in only(Changed, effects) if id is None or effect.change.id == id]


def kinds(effects: list[Effect], id: MemberId = SUBJECT.id) -> list[ChangeKind]:
    """Return the kinds of the changes about one member."""
    return [change.kind for change in changes(effects, id)]


def statements_to(effects: list[Effect], to: MemberId) -> list[Statement]:
    """Return the statements that are sent to one peer."""
    return [claim.statement for send in only(Send, effects) if send.to == to for claim in send.packet.claims]


def messages_to(effects: list[Effect], to: MemberId) -> list[Message]:
    """Return the messages that are sent to one peer."""
    return [message for send in only(Send, effects) if send.to == to for message in send.packet.messages]


def status(engine: Engine, who: Author = SUBJECT) -> Status | None:
    """Return the status of a member in the engine's list; None if it is not listed."""
    member = engine.membership.get(who.id)
    return member.status if member else None


def exchange_messages(
    initiator: PushPullSync,
    responder: PushPullSync,
    now: float = 0.0,
    carry: Callable[[StreamMessage], StreamMessage] = lambda message: message,
) -> list[StreamMessage]:
    """Pass the messages of a sync between its two sides until neither has more; return them all.

    `carry` may replace a message on its way.
    """
    messages: list[StreamMessage] = []
    sender, receiver = initiator, responder
    while sender.has_more:
        while (message := sender.next_message(now)) is not None:
            messages.append(carry(message))
            receiver.receive(now, messages[-1])
        sender, receiver = receiver, sender
    return messages
