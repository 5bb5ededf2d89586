"""The promises about several datacenters. Like `oracle`, this module takes no rule from the product.

    datacenter   A lookup lists one datacenter, by default the node's own. A node doubts the datacenters in which it
                 misses members, and answers for its own otherwise. A service that is down in one is critical.
    failover     A query gives the passing local instances, or else those of another datacenter. It passes over one
                 that is dark, or to which the node has no link, if a usable one has an instance. While the node has
                 neither the instances of a local member nor a verdict on it, the result is an error.

`oracle` bounds how soon the instances of all datacenters together are right. These rules hold in every view, so
failing over and returning home have the same deadlines.
"""

from collections import Counter
from collections.abc import Iterator
from math import inf
from typing import Any

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.expectations import ANYWHERE, NEVER
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.observer import Observer, Reach
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import DatacenterLookups, Lookup, View, show_lookup
from shoal.simulations.operations.machine import CHANGING_SERVICE, EXTERNAL_SERVICE


class Datacenters:
    """Checks views and status reports. `counts` records how often the conditional rules applied."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._counts = counts

    def check(self, node: Observer, view: View) -> Breaches:
        """Check a view, if the cluster has several datacenters."""
        if not view.by_datacenter:
            return
        for service in view.by_datacenter:
            yield from self._lookups_list_one_datacenter(node, view, service)
        for service, found in _all_lookups(view).items():
            yield from self._queries_fail_over(node, view, service, found)
        yield from self._missing_members_are_not_denied(node, view)
        yield from self._own_datacenter_is_trusted(node, view)

    def _lookups_list_one_datacenter(self, node: Observer, view: View, service: str) -> Breaches:
        found, home = view.by_datacenter[service], node.member.datacenter
        listed = [member for member in self._truth.members if member.id in view.members]
        for datacenter, results in (*found.named.items(), (home, found.local)):
            hosts = {view.members[member.id].host for member in listed if member.datacenter == datacenter}
            by_name = found.named[datacenter]["DNS"]
            for front_end, result in results.items():
                state = f"{front_end} has {show_lookup(result)} for {service} in {datacenter}"
                if result and not result <= hosts:
                    yield "datacenter/foreign", f"{state}, whose members are at {show_lookup(hosts)}"
                elif result != by_name:
                    yield "one-story/datacenter", f"{state}, but its full DNS name has {show_lookup(by_name)}"

    def _queries_fail_over(self, node: Observer, view: View, service: str, found: DatacenterLookups) -> Breaches:
        home = node.member.datacenter
        by_datacenter = {datacenter: results["DNS"] for datacenter, results in found.named.items()}
        remote = {datacenter: hosts for datacenter, hosts in by_datacenter.items() if hosts and datacenter != home}
        sources: set[tuple[str, int]] = set()
        expected: set[Lookup]
        if by_datacenter[home]:
            rule = "failover/home"
            expected = {by_datacenter[home]}
            sources = {(home, 0)}
        elif remote and by_datacenter[home] is None and not _has_verdicts_at_home(node, view):
            rule = "failover/unknown-home"
            expected = {None}
            self._counts["lookups while the home datacenter is unknown"] += 1
        elif remote:  # the oracle does not know the order of the datacenters
            rule = "failover/away"
            expected = set(remote.values())
            serving = [datacenter for datacenter, hosts in remote.items() if hosts == found.failover["Consul"]]
            usable = [datacenter for datacenter in remote if self._usable_from(node, datacenter) <= self._truth.now]
            skipped_max = len(by_datacenter.keys() - {home, *usable, *serving})
            sources = {(datacenter, 1 + skipped) for datacenter in serving for skipped in range(skipped_max + 1)}
            if by_datacenter[home] is None:  # the node may doubt its own verdicts
                expected.add(None)
            self._counts[f"failovers of {CHANGING_SERVICE}"] += service == CHANGING_SERVICE
        elif None in by_datacenter.values():
            rule = "failover/denied"
            expected = {None}
        else:
            rule = "failover/nowhere"
            expected = {frozenset()}
        state = " and ".join(f"{datacenter} has {show_lookup(hosts)}" for datacenter, hosts in by_datacenter.items())
        for front_end, result in found.failover.items():
            if result not in expected:
                yield rule, f"the {front_end} query for {service} has {show_lookup(result)}, although {state}"
        if sources and found.source is not None and found.source not in sources:
            yield "failover/source", f"Datacenter and Failovers are {found.source} for {service}, although {state}"

    def _usable_from(self, node: Observer, datacenter: str) -> float:
        """Return when a node must have noticed that it can use a datacenter, or infinity if it cannot."""
        reach, since = node.run.reach.get(datacenter, (Reach.UNCLEAR, inf))
        recheck_s = self._truth.seconds(bounds.path_recheck(len(self._truth.members)))
        return since + recheck_s if reach is Reach.USABLE else inf

    def find_unusable_results(self, node: Observer, view: View) -> Iterator[tuple[float, str]]:
        """Yield the failover results that the node's clients cannot use, each with the time by which it must change."""
        pass_over_s = bounds.pass_over_s(self._truth.timeouts, len(self._truth.members))
        unusable = {name: since for name, (reach, since) in node.run.reach.items() if reach is Reach.UNUSABLE}
        for service, found in _all_lookups(view).items():
            offering = {name: hosts for name, results in found.named.items() if (hosts := results["DNS"])}
            better = min(offering, key=lambda name: self._usable_from(node, name), default="")
            for name in sorted(unusable.keys() & offering.keys()):
                if offering[name] in found.failover.values():
                    deadline = max(unusable[name] + pass_over_s, self._usable_from(node, better))
                    state = f"which is out of reach since {unusable[name]:.1f} s"
                    yield deadline, f"the query for {service} names {name}, {state}, although {better} has an instance"

    def _missing_members_are_not_denied(self, node: Observer, view: View) -> Breaches:
        """An error in the other datacenter would hide such a denial from the promises about the whole cluster."""
        for member, reason in self._find_undeniable(node, view).items():
            results = view.by_datacenter[member.service].named[member.datacenter].values()
            if member.must_be_served and frozenset() in results:
                yield "datacenter/denied", f"{member.service} is denied in {member.datacenter}, although {reason}"

    def _find_undeniable(self, node: Observer, view: View) -> dict[Member, str]:
        truth = self._truth
        doubt = self._ledger.losses[node.member].required
        is_rejoining = truth.now < node.sought_since + truth.seconds(bounds.DOUBT - bounds.EARLY)
        reasons = {}
        for member in truth.current.values():
            may_be_gone = member not in node.run.live_since and member in node.may_fail | node.may_see_left
            if doubt is not None and member in doubt.lost:
                reasons[member] = f"{member.name} is part of a large loss at {doubt.at:.1f} s"
            elif node.known.get(member, inf) <= truth.now and not may_be_gone:
                reasons[member] = f"the node knows {member.name}, and has no verdict on it"
            elif is_rejoining and member in node.left_behind and member.has_process:
                reasons[member] = "the node has not rejoined"
            elif member.id in view.missing:
                reasons[member] = f"the node says that {member.name} is missing"
        return reasons

    def _own_datacenter_is_trusted(self, node: Observer, view: View) -> Breaches:
        if not self.misses_only_remote_members(node, view):
            return
        self._counts["views that miss only the other datacenter"] += 1
        for service, found in view.by_datacenter.items():
            if None in found.local.values():
                missing = ", ".join(sorted(view.missing.values()))
                state = f"{service} has an error in {node.member.datacenter}"
                yield "datacenter/doubted", f"{state}, although the node misses only {missing}"

    def misses_only_remote_members(self, node: Observer, view: View) -> bool:
        """Return whether a node with a partial view has no reason to doubt its own datacenter."""
        remote = {member.id for member in node.others if member.datacenter != node.member.datacenter}
        # A node that is still starting or joining, or whose catalog is full, cannot tell what it lacks.
        # It serves its own services early, but a member whose catalog it has yet to get may hold its external nodes.
        # A ping shows that a member is alive, and brings none of its catalog.
        began_at = max(node.member.started_at, node.run.first_peer_at)
        is_starting = self._truth.now < began_at + bounds.RESTARTED_NODE_S
        has_had_all = view.missing.keys() <= {member.id for member in node.run.served_process}
        has_joined = node.has_had_peer and view.serves(node.member.service) and (has_had_all or not is_starting)
        may_be_full = self._truth.now <= node.run.full_at + self._truth.seconds(bounds.RECOVERY)
        return has_joined and not may_be_full and bool(view.missing) and view.missing.keys() <= remote

    def check_status(self, node: Observer, status: Any, asked_at: float) -> Breaches:
        """Check that a service is critical if its checks fail in all of one datacenter."""
        assert node.view is not None
        if (found := node.view.by_datacenter.get(CHANGING_SERVICE)) is None:
            return
        if not self._ledger.expectations.possible(node.member, CHANGING_SERVICE, asked_at).isdisjoint(
            (NEVER, ANYWHERE)
        ):
            return
        settled_at = asked_at - self._truth.seconds(bounds.RECOVERY)
        in_touch = {node.member} | {
            one for one in node.run.up_to_date if node.run.live_since.get(one, inf) < settled_at
        }
        in_service = [one for one in in_touch if not one.may_seem_in_maintenance]
        failing = {one.datacenter for one in in_service if one.check == "critical" and one.changed_at < settled_at}
        critical = {name for one in status["findings"] if one["severity"] == "critical" for name in one["services"]}
        for datacenter in sorted(failing):
            if found.named[datacenter]["DNS"] != frozenset():
                continue
            self._counts["reports of an outage in a datacenter"] += 1
            if status["verdict"] != "critical" or CHANGING_SERVICE not in critical:
                yield "datacenter/status", f"{CHANGING_SERVICE} is down in {datacenter}, but is not critical in status"


def _all_lookups(view: View) -> dict[str, DatacenterLookups]:
    external = {} if view.external is None else {EXTERNAL_SERVICE: view.external}
    return {**view.by_datacenter, **external}


def _has_verdicts_at_home(node: Observer, view: View) -> bool:
    """Return whether a node misses members of its own datacenter, and has declared them all failed."""
    missing = [one for one in node.others if one.id in view.missing and one.datacenter == node.member.datacenter]

    def has_verdict(member: Member) -> bool:
        is_reaped = member.id not in view.members and member in node.may_fail and member in node.run.listed
        return is_reaped or node.status_of(member) == "failed"

    return bool(missing) and all(map(has_verdict, missing))
