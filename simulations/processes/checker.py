"""Invariants for real agents. Each checker returns one finding per violation.

The checkers are pure functions of views and logs, so tests can pass in synthetic ones.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

Row = Mapping[str, Any]
"""One member, as returned by /v1/cluster/members."""
View = Mapping[str, Row]
"""One agent's members by name. Empty if the agent did not respond."""
Views = Mapping[str, View]
"""Keyed by agent name."""
Statuses = Mapping[str, str]
Entry = Mapping[str, Any]
"""One line of a JSON log."""
Logs = Mapping[str, Iterable[Entry]]
"""Keyed by agent name."""

ACCUSING_EVENTS = ("member-suspect", "member-failed")
DIALECT_WORD = {"suspect": "alive"}
"""Nomad's dialect shows a suspect as alive; the other statuses are the same."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A violation found by a checker."""

    checker: str
    node: str
    """The agent at which it was observed."""
    text: str


def status_differs(views: Views, wanted: Mapping[str, Statuses]) -> list[Finding]:
    """Find agents that list a member with an unexpected status."""
    found = []
    for node, statuses in wanted.items():
        view = views.get(node, {})
        if not view:
            found.append(Finding("status", node, f"{node} does not respond over HTTP"))
            continue
        for name, status in statuses.items():
            shown = view[name]["status"] if name in view else "missing"
            if shown != status:
                found.append(Finding("status", node, f"{node} shows {name} as {shown}, expected {status}"))
    return found


def views_differ(views: Views) -> list[Finding]:
    """Find agents that disagree with the first about IDs, addresses, statuses, incarnations or tags."""
    (first, reference), *others = ((node, _facts(view)) for node, view in views.items())
    found = []
    for node, facts in others:
        for name in sorted(reference.keys() | facts.keys()):
            if reference.get(name) != facts.get(name):
                here, there = _shown(facts.get(name)), _shown(reference.get(name))
                found.append(Finding("one_view", node, f"{name} is {here} at {node}, but {there} at {first}"))
    return found


def _facts(view: View) -> dict[str, tuple[Any, ...]]:
    keys = ("id", "address", "status", "incarnation", "tags")
    return {name: tuple(row.get(key) for key in keys) for name, row in view.items()}


def _shown(facts: tuple[Any, ...] | None) -> str:
    return "not listed" if facts is None else " ".join(map(str, facts))


def dialects_differ(node: str, view: View, nomad: Mapping[str, Any]) -> list[Finding]:
    """Find members whose status differs between the Nomad API and the native API."""
    native = {name: DIALECT_WORD.get(row["status"], row["status"]) for name, row in view.items()}
    other = {row["Name"].rpartition(".")[0]: row["Status"] for row in nomad["Members"]}
    return [
        Finding(
            "dialects",
            node,
            f"{node} shows {name} as {native.get(name, 'missing')} in the native API "
            f"but {other.get(name, 'missing')} in the Nomad API",
        )
        for name in sorted(native.keys() | other.keys())
        if native.get(name) != other.get(name)
    ]


def wrongly_failed(logs: Logs, may_fail: Callable[[str, str], bool]) -> list[Finding]:
    """Find false failure verdicts in the logs. `may_fail(observer, subject)` says which are expected."""
    return [
        Finding("wrongly_failed", node, f"{node} declared {entry['name']} failed although it was up and reachable")
        for node, entries in logs.items()
        for entry in entries
        if entry.get("event") == "member-failed" and not may_fail(node, entry["name"])
    ]


def accusations_by(logs: Logs, accuser: str, accuser_id: str) -> Counter[tuple[str, str]]:
    """Count one member's accusations in all logs, and its own verdicts, by (event, subject)."""
    return Counter(
        (entry["event"], entry["name"])
        for node, entries in logs.items()
        for entry in entries
        if entry.get("event") in ACCUSING_EVENTS
        and (entry.get("by") == accuser_id or (node == accuser and entry["event"] == "member-failed"))
    )


def accused_others(now: Counter[tuple[str, str]], known: Counter[tuple[str, str]], accuser: str) -> list[Finding]:
    """Find the accusations by a member that are not in `known`."""
    return [
        Finding("accuses_nobody", accuser, f"{accuser} accused {subject} after resuming ({event})")
        for event, subject in sorted(now - known)
    ]


def other_self(views: Views, before: Row) -> list[Finding]:
    """Find agents that do not list a restarted member with the same ID and a higher incarnation."""
    name = before["name"]
    found = []
    for node, view in views.items():
        row = view.get(name)
        if row is None:
            found.append(Finding("same_self", node, f"{node} does not list {name}"))
        elif row["id"] != before["id"]:
            found.append(Finding("same_self", node, f"{name} has id {row['id']} at {node}; it was {before['id']}"))
        elif row["incarnation"] <= before["incarnation"]:
            text = f"{name} has incarnation {row['incarnation']} at {node}, not above {before['incarnation']}"
            found.append(Finding("same_self", node, text))
    return found


def bindings(view: View) -> dict[str, tuple[str, str]]:
    """Return the id and address of each name."""
    return {name: (row["id"], row["address"]) for name, row in view.items()}


def binding_moved(views: Views, before: Mapping[str, tuple[str, str]]) -> list[Finding]:
    """Find the names that were added, removed, or bound to a different ID or address."""
    found = []
    for node, view in views.items():
        now = bindings(view)
        for name in sorted(before.keys() | now.keys()):
            if before.get(name) != now.get(name):
                was, is_ = " ".join(before.get(name, ("nobody",))), " ".join(now.get(name, ("nobody",)))
                found.append(Finding("binding", node, f"{name} is {is_} at {node}; it was {was}"))
    return found


def tags_differ(views: Views, name: str, wanted: Mapping[str, str]) -> list[Finding]:
    """Find agents at which a member's tags differ from the last acknowledged update."""
    return [
        Finding("tags_kept", node, f"{node} shows {name} with tags {_tags(view, name)}, expected {dict(wanted)}")
        for node, view in views.items()
        if _tags(view, name) != wanted
    ]


def _tags(view: View, name: str) -> dict[str, str]:
    return dict(view[name]["tags"]) if name in view else {}
