"""Compares what each node would tell its clients with the truth.

Looking up every service on every node twenty times a second would cost more than the simulation. This reads the catalog
behind those lookups instead, and only when it has changed. Tests compare the result with DNS queries.
"""

from collections.abc import Generator, Mapping
from dataclasses import dataclass, field
from typing import Any

from shoal.api.facade.lookup import Lookup, find
from shoal.api.facade.service_health import HealthFilter
from shoal.embedding.trio_node import Node
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.read_policy import Api, Result, decide
from shoal.simulations.scripting.node_names import NodeNames
from shoal.simulations.scripting.truth import NONE, Instance, Offers, Reach


@dataclass(slots=True)
class Answers:
    """What one node's lookups return."""

    node: Node
    index: int
    live: set[str] = field(default_factory=set)
    """The machines that it lists as alive or suspect."""
    listed: set[tuple[str, str, str]] = field(default_factory=set)
    """The fields of the instances that it lists as healthy."""
    local_services: set[str] = field(default_factory=set)
    """The services with a passing instance in its own datacenter. Every lookup finds them, so none is made."""
    misjudged: set[str] = field(default_factory=set)
    """The machines that it lists as live although it cannot reach them, or the reverse."""
    stale: set[Instance] = field(default_factory=set)
    """The instances that it lists or omits by mistake."""
    failing: set[str] = field(default_factory=set)
    """The services whose lookup waits or returns an error."""
    empty: set[str] = field(default_factory=set)
    """The services whose lookup returns no instance, even with failover."""


class Lookups:
    """The `Answers` of the working nodes."""

    def __init__(self, offers: Offers, names: NodeNames) -> None:
        self.answers: dict[str, Answers] = {}
        self._offers = offers
        self._names = names
        self._reach: Reach = {}

    def update(self, nodes: Mapping[str, Node], reach: Reach) -> bool:
        """Bring `answers` up to date, and return whether they may have changed. Each fault has a new `reach`."""
        has_truth_changed = reach is not self._reach or nodes.keys() != self.answers.keys()
        changed = [name for name, node in nodes.items() if not self._is_current(name, node)]
        if not (changed or has_truth_changed):
            return False
        self._reach = reach
        self.answers = {name: answers for name, answers in self.answers.items() if name in nodes}
        self.answers |= {name: _read_catalog(nodes[name], self._names) for name in changed}
        for name in nodes if has_truth_changed else changed:
            has_truth_changed |= self._offers.read(name, nodes[name])
        for name in nodes if has_truth_changed else changed:
            self._compare(self.answers[name], reach[name].intersection(nodes))
        return True

    def invalidate(self) -> None:
        """Make the next `update` read every catalog."""
        for answers in self.answers.values():
            answers.index = -1

    def _is_current(self, name: str, node: Node) -> bool:
        answers = self.answers.get(name)
        return answers is not None and answers.node is node and answers.index == node.catalog.topics.newest

    def _compare(self, answers: Answers, reachable: frozenset[str]) -> None:
        services = self._offers.providers.keys()
        answers.misjudged = set()
        answers.failing = set()
        answers.empty = set()
        if answers.node.completeness.is_readable:
            answers.misjudged = answers.live ^ reachable
            for service in sorted(services - answers.local_services):
                _fail_over(answers, service)
        else:
            answers.failing.update(services)
        working = NONE.union(*(self._offers.healthy[name] for name in reachable))
        differences = map(Instance._make, answers.listed ^ working)
        answers.stale = {one for one in differences if one.service not in answers.failing}


def _fail_over(answers: Answers, service: str) -> None:
    """Look for a service as SERVICE.query.consul does, and record an error or an empty result."""
    facade = answers.node.facade
    health = HealthFilter.for_dns(only_passing=answers.node.config.dns_only_passing)
    selection = _finish(find(facade, Lookup(service, health=health, fails_over=True)))
    if not selection.instances:
        is_error = decide(Api.DNS, Result.NOTHING, selection.state).error
        (answers.failing if is_error else answers.empty).add(service)


def _finish[T](steps: Generator[Any, None, T]) -> T:
    """Run a job at once. The node's scheduler would take turns with its tasks, and so change the run."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


def _read_catalog(node: Node, names: NodeNames) -> Answers:
    answers = Answers(node, node.catalog.topics.newest)
    listings = node.catalog.listings
    datacenter = node.config.datacenter.lower()
    for id, name in listings.names.items():
        facts = listings.nodes[id]
        if facts.is_failed or facts.is_external:
            continue
        machine = names.machine_of(name)
        is_replaced = names.is_replaced(name)
        if not is_replaced:
            answers.live.add(machine)
        critical = {one.value.service_id for one in facts.checks.values() if one.value.status is CheckStatus.CRITICAL}
        failing = {one.value.service_id for one in facts.checks.values() if one.value.status is not CheckStatus.PASSING}
        has_critical_node_check = "" in critical
        if has_critical_node_check:
            continue
        for key, one in facts.services.items():
            if key not in critical:
                service = one.value.name.lower()
                instance_id = f"{name}/{key}" if is_replaced else key  # it must not pass for its successor's instance
                answers.listed.add((machine, service, instance_id))
                if facts.datacenter == datacenter and failing.isdisjoint(("", key)):
                    answers.local_services.add(service)
    return answers
