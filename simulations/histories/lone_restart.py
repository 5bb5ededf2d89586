"""The one case in which a dialect may fail a lookup that the other front ends serve.

A restarted node that has no live peer doubts the silence of those that it remembers, for 45 probe intervals from its
start. Its Consul and Nomad APIs then return an error where DNS and the native API return an empty result.
"""

from dataclasses import replace

from shoal.simulations.histories import bounds
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Truth
from shoal.simulations.histories.view import Lookup, View

COUNTERPARTS = {"Consul": "DNS", "Nomad": "native"}
"""The front end that covers the same datacenters as each dialect."""


def may_doubt_alone(truth: Truth, node: Observer, view: View) -> bool:
    """Return whether a node may have such a doubt."""
    ends_at = node.member.started_at + truth.seconds(bounds.DOUBT + bounds.EARLY)
    lists_failure = any(member.status == "failed" for member in view.members.values())
    return not node.run.is_new and len(view.live) <= 1 and lists_failure and truth.now <= ends_at


def excuse_lone_restart(truth: Truth, node: Observer, view: View) -> View:
    """Return the view with empty results in place of those errors, if the node may have such a doubt."""
    if not may_doubt_alone(truth, node, view):
        return view
    deployed = dict(view.deployed)
    if deployed.get("embedding") == frozenset() and deployed["Consul"] is None:
        deployed["Consul"] = frozenset()
    return replace(view.map_lookups(_excuse), deployed=deployed)


def _excuse(found: dict[str, Lookup]) -> dict[str, Lookup]:
    excused = dict(found)
    for dialect, counterpart in COUNTERPARTS.items():
        is_error = dialect in found and found[dialect] is None
        if is_error and found[counterpart] == frozenset():
            excused[dialect] = frozenset()
    return excused
