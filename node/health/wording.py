"""The text and the reason of a `service-state` entry. Programs read its `status` and `previous` instead."""

from typing import Final, NamedTuple

from shoal.node.health.census import Condition, Health, Move
from shoal.node.health.debounce import GONE, UNSTABLE, Transition
from shoal.node.health.tally import ANYWHERE, Tally
from shoal.node.journal.entry import STATE, STATE_EVENT, Entry

IN_MAINTENANCE: Final = "in-maintenance"
"""The journal's name for the state `maintenance`, which `shoal history` takes for the status of a check."""

_STATES: Final = {GONE: "gone", IN_MAINTENANCE: "in maintenance"}
_HEALTHS: Final = {health: health.name.lower() for health in Health} | {Health.MAINTENANCE: "in maintenance"}
_UNITS_S: Final = (("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1))


class Cause(NamedTuple):
    """Why a service has its state."""

    tally: Tally | None
    """None if the service is gone."""
    move: Move | None
    """The change of an instance that has led to the state. Without such a change, the instance that is worst off."""
    is_node_gone: bool = False
    """Whether the instance was removed together with its node."""


def state_entry(transition: Transition[Cause], at: float) -> Entry:
    """Return the entry for a transition at a Unix time."""
    service, datacenter = transition.key
    place = "across the cluster" if datacenter == ANYWHERE else f"in {datacenter}"
    text = f"is {_name(transition.state)} {place}"
    if transition.is_late:
        text += " (learned while this node was catching up)"
    elif transition.previous == "down" and transition.previous_s is not None and transition.state != UNSTABLE:
        text += f" after it was down for {format_span(transition.previous_s)}"

    if transition.state == UNSTABLE:
        reason = f"it alternates between {' and '.join(sorted(map(_name, transition.alternating)))}"
    else:
        reason = _explain(transition.cause)
    return Entry(
        STATE,
        at,
        STATE_EVENT,
        service,
        text,
        status=transition.state,
        previous=transition.previous,
        reason=reason,
        datacenter=datacenter,
    )


def format_span(seconds: float) -> str:
    """Format a duration in its two largest units, such as `4m 2s`, or like `0.3s` if it is very short."""
    if seconds < 0.95:
        return f"{max(seconds, 0.1):.1f}s"
    rest = round(seconds)
    parts: list[tuple[int, str]] = []
    for unit, size_s in _UNITS_S:
        count, rest = divmod(rest, size_s)
        if count or parts:
            parts.append((count, unit))
    return " ".join(f"{count}{unit}" for count, unit in parts[:2] if count)


def _name(state: str) -> str:
    return _STATES.get(state, state)


def _explain(cause: Cause) -> str:
    """Say what has changed, and what is lacking if the instances alone do not explain the state."""
    tally = cause.tally or Tally()
    if tally.loss is not None:
        return f"its last instance was lost on {tally.loss.node}"

    parts = []
    if cause.move is not None:
        parts.append(_describe_move(cause.move, is_node_gone=cause.is_node_gone))
    elif tally.failing_nodes:  # only the journal remembers its instances
        parts.append(f"{min(tally.failing_nodes)} has failed")

    if tally.is_missing:
        parts.append("it is expected, but has no instance" + (" outside maintenance" if tally.in_maintenance else ""))
    elif tally.missing_tags:
        parts.append(f"no usable instance has the tag {', '.join(tally.missing_tags)}")
    return "; ".join(parts)


def _describe_move(move: Move, *, is_node_gone: bool) -> str:
    node, before, after = move.node, move.before, move.after
    if after is None:
        return f"{node} is gone, with its instances" if is_node_gone else f"an instance on {node} was removed"
    if after.host.is_failed and after.health is not Health.MAINTENANCE:
        return f"{node} is unreachable" if after.host.is_unreachable else f"{node} has failed"
    if before is None and after.health is Health.PASSING:
        return f"an instance on {node} was registered"
    if before is not None and before.host.is_failed and not after.host.is_failed:
        return f"{node} is reachable again" if before.host.is_unreachable else f"{node} has returned"
    subject = f"the node {node}" if _is_due_to_node(before, after) else f"an instance on {node}"
    return f"{subject} is {_HEALTHS[after.health]}"


def _is_due_to_node(before: Condition | None, after: Condition) -> bool:
    has_node_recovered = before is not None and before.host.health > after.host.health >= after.own
    return has_node_recovered or after.host.health > after.own
