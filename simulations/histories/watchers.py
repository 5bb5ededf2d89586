"""The promise to a client that watches one service on Consul's or Nomad's API while its node is cut off.

Such a client keeps its backends when a lookup fails, and replaces them when one succeeds. Suppose that four hosts run
`app`, and the client's node, which does not, loses its network. The node declares the four failed one by one. The
manual promises that the client keeps all four for `isolation_grace`, unless the result has the node's own instance.

    watcher/shrunk    A lookup succeeds without a backend that the node has lost by being cut off.

DNS and the native API serve those lookups. The other rules see their result in place of the dialect's error, but only
where the promise allows an error. So `one-story` catches an error beside a local instance, one on a node that has
company or had a single peer, and one that outlasts the grace period.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.datacenter_reads import merge_datacenters
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.lone_restart import COUNTERPARTS
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import DatacenterLookups, Instance, Lookup, View, show_lookup
from shoal.simulations.operations.machine import CHANGING_SERVICE, DEPLOYED_SERVICE


class Watchers:
    """Checks the dialects' lookups. Call both methods before the ledger records the view."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._counts = counts

    def check(self, node: Observer, view: View) -> Breaches:
        """Yield the lookups that have lost a backend since the node's previous view."""
        doubt = self._ledger.losses[node.member].required
        if doubt is None or not doubt.is_isolation or node.view is None:
            return
        # After random loss, the first verdict may be on a member that was accused while the others still responded.
        if self._truth.is_lossy or node.run.may_have_given_up_at >= doubt.at:
            return
        failed = {one.host for one in _failed_members(node, view) if one in doubt.lost}
        earlier = dict(_dialect_lookups(node.view))
        for request, found in _dialect_lookups(view):
            backends = earlier.get(request) or frozenset()
            if not backends & failed or node.member.host in (found or ()):
                continue
            self._counts["lookups that must keep their backends"] += 1
            if found is not None and (dropped := (backends & failed) - found):
                cause = f"the node was cut off at {doubt.at:.1f} s"
                yield "watcher/shrunk", f"{request} has {show_lookup(found)} without {show_lookup(dropped)}; {cause}"

    def excuse(self, node: Observer, view: View) -> View:
        """Return the view with the other front ends' results in place of the errors that keep a watcher's backends."""
        failed = _failed_members(node, view)
        if not self._may_keep_backends(node, view, failed):
            return view
        lookups, by_datacenter = dict(view.lookups), dict(view.by_datacenter)
        for service, found in view.lookups.items():
            if not any(_may_offer(member, service) for member in failed):
                continue
            lookups[service] = _excuse(found, node.member.host)
            if service in by_datacenter:
                by_datacenter[service] = _excuse_datacenters(node, by_datacenter[service])
                lookups[service] |= merge_datacenters(by_datacenter[service])
        deployed = _excuse_deployed(view) if any(_may_offer(one, DEPLOYED_SERVICE) for one in failed) else view.deployed
        return replace(view, lookups=lookups, by_datacenter=by_datacenter, deployed=deployed)

    def _may_keep_backends(self, node: Observer, view: View, failed: list[Member]) -> bool:
        """Return whether the node may be cut off, and within a grace period that began with one of its verdicts."""
        truth = self._truth
        if not view.is_partial or truth.now > self._ledger.losses[node.member].may_be_isolated_until:
            return False
        verdicts = (node.run.gone_since.get(member, ("", truth.now))[1] for member in failed)
        return truth.now <= max(verdicts, default=-inf) + truth.seconds(bounds.ISOLATION_GRACE + bounds.EARLY)


def _failed_members(node: Observer, view: View) -> list[Member]:
    return [one for one in node.others if one.id in view.members and view.members[one.id].status == "failed"]


def _may_offer(member: Member, service: str) -> bool:
    """A node that is cut off does not learn of removals, so it may still have an instance that is gone."""
    may_have_removed = member.check_changed_at > 0 if service == CHANGING_SERVICE else bool(member.removed_at)
    return service in member.services or may_have_removed


def _dialect_lookups(view: View) -> Iterator[tuple[str, Lookup]]:
    """Yield the result of each request in a dialect, with a description of the request."""
    for service, found in view.lookups.items():
        if "Nomad" in found:
            yield f"Nomad's lookup of {service}", found["Nomad"]
        if service not in view.by_datacenter:
            yield f"Consul's lookup of {service}", found["Consul"]
    for service, by_datacenter in view.by_datacenter.items():
        for datacenter, found in by_datacenter.named.items():
            yield f"Consul's lookup of {service} in {datacenter}", found["Consul"]


def _excuse(found: dict[str, Lookup], own_host: str) -> dict[str, Lookup]:
    excused = dict(found)
    for dialect, counterpart in COUNTERPARTS.items():
        if dialect in found and found[dialect] is None and (served := found[counterpart]) and own_host not in served:
            excused[dialect] = served
    return excused


def _excuse_datacenters(node: Observer, found: DatacenterLookups) -> DatacenterLookups:
    excused = found.map_lookups(lambda results: _excuse(results, node.member.host))
    return excused._replace(source=None) if excused.failover != found.failover else excused


def _excuse_deployed(view: View) -> dict[str, frozenset[Instance] | None]:
    deployed = dict(view.deployed)
    if not (served := deployed.get("embedding")):
        return deployed
    own = view.answers[DEPLOYED_SERVICE].of(view.id)
    listed = deployed["Consul"]
    # The result for several datacenters is merged from those that have no error.
    is_error = not own if listed is None else bool(view.by_datacenter) and own <= listed <= served
    return deployed | {"Consul": served} if is_error else deployed
