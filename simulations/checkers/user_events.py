"""User events: each is genuine, is delivered at most once and in order, and none is skipped silently."""

from shoal.protocol.swim.values.event import EventsDelivered, EventsLost, UserEvent
from shoal.protocol.ulid import MemberId
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.messaging import FiredEvent, RunKey

AGE_ERROR_S = 2.0
"""A newcomer may get events that were fired this long before it started: an event's age omits the time in transit."""


class EventsGenuine(Checker):
    """Every event that a node delivers is exactly what its sender fired."""

    name = "events-genuine"

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare each delivered event with the one that was fired under its number."""
        for effect in step.effects:
            if type(effect) is not EventsDelivered:
                continue
            for event in effect.events:
                fired = _find(self.world, (event.sender, event.run), event.number)
                if fired is None or fired.event != event:
                    self.violate(step.at, step.node, f"delivered {_describe(self.world, event)}, which was not fired")


class EventsInOrder(Checker):
    """Each event fired since a node joined is delivered or reported as lost, once and in order, across restarts."""

    name = "events-in-order"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._positions: dict[int, dict[RunKey, int]] = {}
        """The last event that each node delivered, skipped or reported as lost."""

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Follow the node's position in each run, and compare it with the cursor that the node stores."""
        if step.kind == "start" and step.node.disk.joined_at is None:
            self._positions.pop(step.node.index, None)
        for effect in step.effects:
            if type(effect) is EventsDelivered:
                cursor = effect.cursor
                key = (cursor.sender, cursor.run)
                for event in effect.events:
                    self._advance(step, key, event.number, event.number)
                if not effect.events:
                    self._advance(step, key, cursor.number + 1, cursor.number)
                elif cursor.number != effect.events[-1].number:
                    text = f"stored cursor {cursor.number} after {_describe(self.world, effect.events[-1])}"
                    self.violate(step.at, step.node, text)
            elif type(effect) is EventsLost:
                last = effect.cursor.number
                self._advance(step, (effect.sender, effect.run), last - effect.count + 1, last)

    def _advance(self, step: Step, key: RunKey, first: int, last: int) -> None:
        """Check that the node may account for the events from `first` to `last` next. The range may be empty."""
        node, world = step.node, self.world
        positions = self._positions.setdefault(node.index, {})
        position, sender = positions.get(key, 0), _name(world, key[0])
        positions[key] = max(position, last)
        if first <= position:
            self.violate(step.at, node, f"went back to event {first} of {sender} after event {position}")
        elif first > position + 1 and (skipped := _find(world, key, first - 1)) and node.disk.is_owed(skipped.at):
            self.violate(step.at, node, f"silently skipped events {position + 1} to {first - 1} of {sender}")
        elif last > len(world.messaging.fired.get(key, ())):
            self.violate(step.at, node, f"accounted for event {last} of {sender}, which was not fired")


class NoOldEvents(Checker):
    """A newcomer delivers no event that was fired before it started.

    An event's age also omits the time that it waited in the socket of a paused member, which may then pass it on.
    """

    name = "no-old-events"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._pauses: dict[int, tuple[float, Node]] = {}
        """When each node's last pause began."""

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Record the beginning of a pause."""
        if kind == "pause" and node is not None and node.paused_until < at:
            self._pauses[node.index] = (at, node)

    def _longest_wait_s(self, fired_at: float, now: float) -> float:
        """Return how long an event can have waited for a member that has resumed since."""
        ended = ((at, node.paused_until) for at, node in self._pauses.values() if fired_at < node.paused_until <= now)
        return max((until - max(at, fired_at) for at, until in ended), default=0.0)

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare the time at which each batch's oldest event was fired with the age of the node's disk."""
        for effect in step.effects:
            if type(effect) is EventsDelivered and effect.events:
                event = effect.events[0]
                fired = _find(self.world, (event.sender, event.run), event.number)
                if fired is None:
                    continue
                early_s = step.node.disk.created_at - fired.at
                allowed_s = AGE_ERROR_S + self._longest_wait_s(fired.at, step.at)
                if early_s > allowed_s:
                    text = f"delivered {_describe(self.world, event)}, fired {early_s:.3f} s before it started"
                    self.violate(step.at, step.node, text)


def _find(world: World, key: RunKey, number: int) -> FiredEvent | None:
    fired = world.messaging.fired.get(key, [])
    return fired[number - 1] if 0 < number <= len(fired) else None


def _describe(world: World, event: UserEvent) -> str:
    return f"event {event.number} of {_name(world, event.sender)}"


def _name(world: World, id: MemberId) -> str:
    node = world.find(id)
    return node.name if node else id.hex()
