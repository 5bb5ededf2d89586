"""The promise to a client that watches one service while its node is cut off, alone or with a few others.

Such a client keeps its backends when a lookup fails, and replaces them when one succeeds. Suppose that four hosts run
`app`, and the client's node, which does not, loses its network. The node declares the four failed one by one. The
manual promises that the client keeps all four, unless the result has an instance that the node still hears from. DNS
goes on returning all four until the last verdict, and the other front ends fail.

    watcher/shrunk    A lookup succeeds without a backend that the node has lost by being cut off.
    watcher/dns       DNS fails, although the node still lists one of those backends as live.

The other rules see the remaining instances in place of those errors and of DNS's former list, but only where the
promise allows them. So `one-story` catches either one beside a responding instance, or in a complete view.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.datacenter_reads import merge_datacenters
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.lone_restart import COUNTERPARTS
from shoal.simulations.histories.observer import Observer, Run
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import DatacenterLookups, Instance, Lookup, View, show_lookup
from shoal.simulations.operations.machine import CHANGING_SERVICE, DEPLOYED_SERVICE

FAILOVER = "with failover"

Request = tuple[str, str, str]
"""A front end, a service, and where to look: a datacenter, `FAILOVER`, or an empty string for the default."""


class Watchers:
    """Checks the lookups of single services. Call both methods before the ledger records the view."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._counts = counts
        self._kept: dict[Member, tuple[Run, dict[Request, frozenset[str]]]] = {}
        """The last result that each client of a node's current process was given."""

    def check(self, node: Observer, view: View) -> Breaches:
        """Yield the lookups that have cost a client some of its backends."""
        if node.member not in self._kept or self._kept[node.member][0] is not node.run:
            self._kept[node.member] = (node.run, {})
        _, kept = self._kept[node.member]
        results = dict(_lookups(view))
        yield from self._backends_are_kept(node, view, kept, results)
        kept |= {request: found for request, found in results.items() if found is not None}

    def _backends_are_kept(
        self, node: Observer, view: View, kept: dict[Request, frozenset[str]], results: dict[Request, Lookup]
    ) -> Breaches:
        doubt = self._ledger.losses[node.member].required
        # After random loss, the first verdict may be on a member that was accused while the others still responded.
        if doubt is None or self._truth.is_lossy:
            return
        failed = {one.host for one in _listed_as("failed", node, view) if one in doubt.lost}
        silent = {one.host for one in doubt.lost if one.id in view.live}
        if not doubt.is_isolation:  # a node with company can know only what its own member list shows
            suspected = {one.host for one in _listed_as("suspect", node, view)}
            silent = silent & suspected if view.is_partial else set()
            failed &= {view.members[id].host for id in view.missing.keys() & view.members.keys()}
        cause = f"the node was cut off at {doubt.at:.1f} s"
        for request, found in results.items():
            front_end, _, place = request
            backends = kept.get(request, frozenset())
            may_have_given_up = front_end in COUNTERPARTS and node.run.may_have_given_up_at >= doubt.at
            has_responding_backend = not (found or frozenset()) <= silent | failed
            is_rightly_empty = may_have_given_up and not found
            if not backends & failed or is_rightly_empty or has_responding_backend:
                continue
            self._counts["lookups that must keep their backends"] += bool(backends & silent)
            asked = " ".join(filter(None, request))
            if found is not None and (dropped := (backends & failed) - found):
                yield "watcher/shrunk", f"{asked} has {show_lookup(found)} without {show_lookup(dropped)}; {cause}"
            elif found is None and front_end == "DNS" and place != FAILOVER and backends & silent:
                yield "watcher/dns", f"{asked} fails before the verdict on {show_lookup(backends & silent)}; {cause}"

    def excuse(self, node: Observer, view: View) -> View:
        """Return the view with the remaining instances in place of the results that keep a watcher's backends."""
        losses = self._ledger.losses[node.member]
        missing = [one for one in _listed_as("failed", node, view) if one.id in view.missing]
        if not (view.is_partial and missing):
            return view
        may_hear_nobody = self._truth.now <= losses.may_be_isolated_until
        live = [one for one in node.others if one.id in view.live]
        silent = live if may_hear_nobody else _listed_as("suspect", node, view)
        return _Excuse(node, view, missing, silent).apply() if silent else view


class _Excuse:
    """What one view may say, given the members that its node misses, and those that it may no longer hear."""

    def __init__(self, node: Observer, view: View, missing: list[Member], silent: list[Member]) -> None:
        self._node = node
        self._view = view
        self._missing = missing
        self._silent = silent
        self._silent_hosts = {view.members[one.id].host for one in silent}
        live_hosts = {view.members[id].host for id in view.live}
        self._missing_hosts = {view.members[one.id].host for one in missing} - live_hosts

    def apply(self) -> View:
        view = self._view
        lookups, by_datacenter = dict(view.lookups), dict(view.by_datacenter)
        for service in filter(self._may_have_lost, view.lookups):
            if service in by_datacenter:
                by_datacenter[service] = self._in_datacenters(by_datacenter[service])
                lookups[service] = lookups[service] | merge_datacenters(by_datacenter[service])
            lookups[service] = self._in_group(lookups[service])
        excused = replace(view, lookups=lookups, by_datacenter=by_datacenter)
        return self._in_deployed(self._in_answers(replace(excused, is_shrinking=lookups != view.lookups)))

    def _may_have_lost(self, service: str) -> bool:
        return any(_may_offer(member, service) for member in self._missing)

    def _is_silent(self, found: Lookup) -> bool:
        return found is not None and bool(found) and found <= self._silent_hosts

    def _in_group(self, found: dict[str, Lookup]) -> dict[str, Lookup]:
        remaining = (found["DNS"] or frozenset()) - self._missing_hosts
        return _with_remaining(found, remaining) if self._is_silent(remaining) else found

    def _in_datacenters(self, found: DatacenterLookups) -> DatacenterLookups:
        excused = found.map_lookups(self._in_group)
        resolved = excused.failover["DNS"]
        if resolved and resolved <= self._missing_hosts:  # the remaining instances are in another datacenter
            candidates = (found.failover["Consul"], *(results["DNS"] for results in excused.named.values()))
            if remaining := next(filter(self._is_silent, candidates), None):
                excused = excused._replace(failover=_with_remaining(found.failover, remaining))
        return excused._replace(source=None) if excused.failover != found.failover else excused

    def _in_answers(self, view: View) -> View:
        """In place of an embedded node's error, put what its watcher still has on the silent members."""
        answers = dict(view.answers)
        silent_ids = {one.id for one in self._silent}
        for service, answer in view.answers.items():
            watched = self._node.run.watched.get(service)
            if watched is not None and not answer.instances and self._may_have_lost(service):
                kept = {id: instances for id, instances in watched.instances.items() if id in silent_ids}
                answers[service] = answer._replace(instances=kept, is_withheld=True)
        return replace(view, answers=answers)

    def _in_deployed(self, view: View) -> View:
        """Consul's API covers one datacenter at a time, and stops failing after the grace period."""
        if not view.deployed or not self._may_have_lost(DEPLOYED_SERVICE):
            return view
        may_be_silent: set[Instance] = set()
        for member in self._silent:
            may_be_silent |= member.instances[DEPLOYED_SERVICE].keys() | member.removed_at.keys()
        embedded, by_consul = view.deployed["embedding"], view.deployed["Consul"]
        differing = (embedded or frozenset()) ^ (by_consul or frozenset())
        deployed = {**view.deployed, "Consul": embedded} if differing and differing <= may_be_silent else view.deployed
        is_shrinking = view.is_shrinking or (embedded is None and bool(view.answers[DEPLOYED_SERVICE].instances))
        return replace(view, deployed=deployed, is_shrinking=is_shrinking)


def _with_remaining(found: dict[str, Lookup], remaining: frozenset[str]) -> dict[str, Lookup]:
    return {by: remaining if by == "DNS" or result is None else result for by, result in found.items()}


def _listed_as(status: str, node: Observer, view: View) -> list[Member]:
    return [one for one in node.others if one.id in view.members and view.members[one.id].status == status]


def _may_offer(member: Member, service: str) -> bool:
    """A node that is cut off does not learn of removals, so it may still have an instance that is gone."""
    may_have_removed = member.check_changed_at > 0 if service == CHANGING_SERVICE else bool(member.removed_at)
    return service in member.services or may_have_removed


def _lookups(view: View) -> Iterator[tuple[Request, Lookup]]:
    """Yield the result of each request. Those that the reader has merged from several datacenters are no requests."""
    for service, found in view.lookups.items():
        merged = view.by_datacenter[service].local if service in view.by_datacenter else {}
        yield from (((by, service, ""), result) for by, result in found.items() if by not in merged)
    for service, by_datacenter in view.by_datacenter.items():
        for place, found in (*by_datacenter.named.items(), (FAILOVER, by_datacenter.failover)):
            yield from (((by, service, place), result) for by, result in found.items())
