"""kinship's member and event types, and their conversion from Shoal's."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum

from shoal.embedding.change import Delivery, Lost, MemberChange
from shoal.embedding.member import Member as ShoalMember
from shoal.kinship.meta import from_tags
from shoal.kinship.names import choose_holder, group_by_name, name_of
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind


class State(Enum):
    """A member's state."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3

    def __repr__(self) -> str:
        return str(self)


STATES = {Status.ALIVE: State.ALIVE, Status.SUSPECT: State.SUSPECT, Status.FAILED: State.DEAD, Status.LEFT: State.LEFT}


@dataclass(frozen=True, slots=True)
class Member:
    """One member, hashed by its name."""

    name: str
    addr: str = field(hash=False)
    state: State = field(hash=False)
    incarnation: int = field(hash=False)
    meta: Mapping[str, str] = field(hash=False, default=frozendict())
    epoch: int = field(hash=False, default=0)
    """Identifies one process of the node. It increases with each restart."""

    def __repr__(self) -> str:
        values = {name: getattr(self, name) for name in ("name", "addr", "state", "incarnation", "epoch")}
        return f"Member({', '.join(f'{name}={value!r}' for name, value in values.items())}, meta={dict(self.meta)})"


@dataclass(frozen=True, slots=True)
class _OfMember:
    member: Member

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.member.name})"


class MemberJoined(_OfMember):
    """A new member has joined, or one that was dead or had left is back."""


class MemberSuspect(_OfMember):
    """A member has failed a probe."""


class MemberRecovered(_OfMember):
    """A suspect has refuted the suspicion."""


class MemberDead(_OfMember):
    """A suspicion was not refuted in time."""


class MemberLeft(_OfMember):
    """A member left, or its process was replaced by another."""


@dataclass(frozen=True, slots=True, repr=False)
class MemberUpdated(_OfMember):
    """A member changed its metadata."""

    previous_meta: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class NameConflict(_OfMember):
    """Two live members have the same name."""

    other_addr: str

    def __repr__(self) -> str:
        return f"NameConflict({self.member.name}, {self.other_addr})"


@dataclass(frozen=True, slots=True)
class UserMessage:
    """Data that another member sent to this node, or to all members if `broadcast` is true."""

    sender: Member
    data: bytes
    broadcast: bool

    def __repr__(self) -> str:
        kind = "broadcast" if self.broadcast else "message"
        return f"UserMessage({kind} from {self.sender.name}, {len(self.data)} bytes)"


@dataclass(frozen=True, slots=True)
class EventsLost:
    """Events were dropped because the reader was too slow. Read the member list again."""

    count: int

    def __repr__(self) -> str:
        return f"EventsLost({self.count})"


Event = (
    MemberJoined | MemberSuspect | MemberRecovered | MemberDead | MemberLeft | MemberUpdated | NameConflict
    | UserMessage | EventsLost
)  # fmt: skip
PLAIN: Mapping[ChangeKind, Callable[[Member], Event]] = {
    ChangeKind.JOIN: MemberJoined,
    ChangeKind.SUSPECT: MemberSuspect,
    ChangeKind.ALIVE: MemberRecovered,
    ChangeKind.FAILED: MemberDead,
    ChangeKind.LEAVE: MemberLeft,
}


def convert_member(member: ShoalMember) -> Member:
    """Convert a Shoal member to kinship's type."""
    state = STATES[member.status]
    return Member(name_of(member), member.address, state, member.incarnation, from_tags(member.tags), member.begun)


class EventConverter:
    """Turns one reader's changes into the events that kinship would report."""

    def __init__(self, read_members: Callable[[], Iterable[ShoalMember]]) -> None:
        self._read_members = read_members
        self._by_name = group_by_name(read_members())

    def convert(self, change: MemberChange | Delivery | Lost) -> Iterator[Event]:
        """Yield the events for a change: none for this node itself, and two for a restart."""
        if isinstance(change, Lost):
            self._by_name = group_by_name(self._read_members())
            yield EventsLost(change.count)
            return
        if isinstance(change, Delivery):
            yield UserMessage(convert_member(change.sender), change.payload, change.is_broadcast)
            return
        subject = change.member
        before, after = self._apply(change)
        holder_ids = {holder.id for holder in (before, after) if holder is not None}
        if subject.id not in holder_ids:
            yield from _convert_namesake(change, after)
            return
        if before is not None and after is not None:
            is_takeover = before.is_live and before.id != after.id
            if is_takeover:
                yield from _convert_takeover(subject, before, after)
                return
        if not subject.is_local:
            yield from _convert_change(change)

    def check_end(self) -> None:
        """Raise KinshipClosed if the changes ended because the node failed."""
        self._read_members()

    def _apply(self, change: MemberChange) -> tuple[ShoalMember | None, ShoalMember | None]:
        """Record a change, and return who held the member's name before and after it."""
        name = name_of(change.member)
        namesakes = self._by_name.pop(name, {})
        before = choose_holder(namesakes.values())
        namesakes[change.member.id] = change.member
        if change.new is None:
            del namesakes[change.member.id]
        if namesakes:
            self._by_name[name] = namesakes
        return before, choose_holder(namesakes.values())


def _convert_namesake(change: MemberChange, holder: ShoalMember | None) -> Iterator[Event]:
    """Convert a change of a member that does not hold its name. Only a conflict with the holder is reported."""
    if holder is None or not holder.is_live:
        return
    address = change.member.address
    joins_from_elsewhere = change.kind is ChangeKind.JOIN and address != holder.address
    if joins_from_elsewhere:
        yield NameConflict(convert_member(holder), address)


def _convert_takeover(subject: ShoalMember, before: ShoalMember, after: ShoalMember) -> Iterator[Event]:
    """Convert a change of `subject` that passed a name from the live member `before` to `after`."""
    if subject.id != before.id:
        # The old holder was displaced, and has no change of its own.
        yield MemberLeft(convert_member(replace(before, status=Status.LEFT)))
    elif subject.status is Status.FAILED:
        yield MemberDead(convert_member(subject))
    else:
        yield MemberLeft(convert_member(subject))
    if after.is_live:
        yield MemberJoined(convert_member(after))


def _convert_change(change: MemberChange) -> Iterator[Event]:
    member = convert_member(change.member)
    if change.kind is ChangeKind.LEAVE and change.old is not None and change.old.status is Status.FAILED:
        return  # a dead member that is replaced was already reported
    if change.kind in PLAIN:
        yield PLAIN[change.kind](member)
    elif change.kind is ChangeKind.UPDATE:
        yield MemberUpdated(member, from_tags(change.old.tags if change.old else {}))
    elif change.kind is ChangeKind.RESTART:
        yield MemberLeft(convert_member(change.old) if change.old else member)
        yield MemberJoined(member)
