"""Compares the instances that each node would return with those that really work.

Looking up every service on every node ten times a second would cost more than the simulation. This reads the catalog
behind those lookups instead, and only when it has changed. A test compares the result with DNS queries.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from shoal.embedding.trio_node import Node
from shoal.protocol.catalog.check import CheckStatus
from shoal.simulations.scripting.truth import Reach

Instances = frozenset[tuple[str, str]]
"""The service names and IDs of one machine's healthy instances."""
NONE: Instances = frozenset()


@dataclass(slots=True)
class Answers:
    """What one node's lookups return."""

    node: Node
    index: int
    listed: dict[str, Instances]
    """By machine."""
    wrong_about: set[str] = field(default_factory=set)
    """The machines whose instances it lists or omits by mistake."""
    is_failing: bool = False


class Lookups:
    """The `Answers` of the working nodes."""

    def __init__(self) -> None:
        self.answers: dict[str, Answers] = {}
        self._offered: dict[str, Instances] = {}
        """What each machine listed for itself when it last ran."""
        self._reach: Reach = {}

    def update(self, nodes: Mapping[str, Node], reach: Reach) -> bool:
        """Bring `answers` up to date, and return whether they may have changed."""
        has_truth_changed = reach is not self._reach or nodes.keys() != self.answers.keys()
        changed = [name for name, node in nodes.items() if not self._is_current(name, node)]
        if not (changed or has_truth_changed):
            return False
        self._reach = reach
        self.answers = {name: answers for name, answers in self.answers.items() if name in nodes}
        for name in changed:
            node = nodes[name]
            answers = self.answers[name] = Answers(node, node.catalog.topics.newest, _read_catalog(node))
            own = answers.listed.get(name, NONE)
            has_truth_changed |= own != self._offered.get(name)
            self._offered[name] = own

        services = _service_names(self._offered)
        for name in nodes if has_truth_changed else changed:
            self._compare(self.answers[name], reach[name].intersection(nodes), services)
        return True

    def _is_current(self, name: str, node: Node) -> bool:
        answers = self.answers.get(name)
        return answers is not None and answers.node is node and answers.index == node.catalog.topics.newest

    def _compare(self, answers: Answers, reachable: frozenset[str], services: set[str]) -> None:
        view = answers.node.completeness
        if not view.is_readable:
            answers.wrong_about = set()
            answers.is_failing = bool(services)
            return
        failing = services - _service_names(answers.listed) if view.cut_off_reason else set()
        answers.is_failing = bool(failing)
        answers.wrong_about = answers.listed.keys() - reachable
        for name in reachable:
            differences = answers.listed.get(name, NONE) ^ self._offered[name]
            if differences and any(service not in failing for service, _ in differences):
                answers.wrong_about.add(name)


def _service_names(instances: Mapping[str, Instances]) -> set[str]:
    return {service for own in instances.values() for service, _ in own}


def _read_catalog(node: Node) -> dict[str, Instances]:
    listings = node.catalog.listings
    listed = {}
    for id, name in listings.names.items():
        facts = listings.nodes[id]
        if facts.is_failed or facts.is_external or not facts.services:
            continue
        critical = {one.value.service_id for one in facts.checks.values() if one.value.status is CheckStatus.CRITICAL}
        has_critical_node_check = "" in critical
        healthy = [(one.value.name, key) for key, one in facts.services.items() if key not in critical]
        if healthy and not has_critical_node_check:
            listed[name] = frozenset(healthy)
    return listed
