"""The promise that one host's trouble stays its own. Like `oracle`, this module takes no rule from the product.

A *bystander* is a host that offers no service. Whatever happens to it, the other hosts must tell their users what they
would have told them anyway, except for the findings about the bystander itself. The rules in `oracle` cannot check
that, because they let a node repeat what any connected peer had reason to believe. These rules use only `outages`.

    bystander/revived   A host lists a member as live, or returns its instance, after that has gone.
    bystander/dropped   A lookup lacks an instance of a running host.
    bystander/paged     Status or the exported verdict says that a service is down, although it runs or was retired.
    bystander/silenced  One of them does not, although the service's last host has died.
    bystander/finding   Status has a finding that concerns neither a bystander nor a host that has died.
"""

from collections import Counter
from typing import Any

from shoal.simulations.histories import bounds
from shoal.simulations.histories.alarms import ANY_DATACENTER, Service, Verdicts
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.view import LIVE, View, show_lookup


class Bystanders:
    """Checks views, status reports and metrics. `counts` records how often the rules applied."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._truth = ledger.truth
        self._outages = ledger.outages
        self._counts = counts

    def _applies_to(self, node: Observer) -> bool:
        members = self._truth.members
        has_bystander = any(member.is_bystander for member in members)
        has_one_datacenter = len({member.datacenter for member in members}) == 1
        is_covered = has_bystander and has_one_datacenter and self._truth.catalog_limit is None
        return is_covered and self._outages.is_orderly and not node.member.is_bystander

    def check(self, node: Observer, view: View) -> Breaches:
        """Check a view."""
        if not self._applies_to(node):
            return
        self._counts["views beside a bystander"] += 1
        for member in node.others:
            is_gone = not member.is_bystander and self._truth.now > self._outages.gone_from(member)
            if is_gone and node.status_of(member) in LIVE:
                yield "bystander/revived", f"{member.name} is {node.status_of(member)}, although it has gone"
        for service in self._outages.services:
            if service.name in view.lookups:
                yield from self._lookup_is_true(node, service, view.lookups[service.name]["DNS"] or frozenset())

    def _lookup_is_true(self, node: Observer, service: Service, found: frozenset[str]) -> Breaches:
        if surplus := found - {member.host for member in self._outages.may_list(service)}:
            yield "bystander/revived", f"{service.name} has {show_lookup(surplus)}, although that instance has gone"
        lacking = {member.host for member in self._outages.must_list(service)} - found
        if lacking and self._outages.is_settled(node.member):
            yield "bystander/dropped", f"{service.name} lacks {show_lookup(lacking)}, although that instance runs"

    def check_exported(self, node: Observer, verdicts: Verdicts) -> Breaches:
        """Check the verdicts in a node's metrics. An exporter that omits a service does not page for it."""
        if self._applies_to(node) and verdicts:
            self._counts["scrapes beside a bystander"] += 1
            yield from self._pages_are_true(node, verdicts, "the exported verdict", self._truth.now)

    def check_status(self, node: Observer, status: Any, paged: set[Service], asked_at: float) -> Breaches:
        """Check a status report, which is critical for the services in `paged`."""
        if not self._applies_to(node):
            return
        verdicts = dict.fromkeys(paged, True)
        yield from self._pages_are_true(node, verdicts, "status", asked_at)
        for finding in status["findings"]:
            if not self._has_a_cause(finding, asked_at):
                yield (
                    "bystander/finding",
                    f"nothing is wrong with the other hosts, but status says: {finding['summary']}",
                )

    def _pages_are_true(self, node: Observer, verdicts: Verdicts, source: str, since: float) -> Breaches:
        if not self._outages.is_settled(node.member):
            return
        for service in self._outages.services:
            # These rules apply in a single datacenter, which is then the whole cluster.
            is_down = verdicts.get(service) or verdicts.get(Service(service.name, ANY_DATACENTER))
            if is_down and not self._outages.may_page(node.member, service, since):
                yield "bystander/paged", f"{source} pages for {service.name}, which runs, was retired or is ignored"
            if self._outages.must_page(node.member, service, since):
                self._counts["outages beside a bystander"] += 1
                if not is_down:
                    yield "bystander/silenced", f"{source} does not page for {service.name}, whose last host has died"

    def _has_a_cause(self, finding: Any, asked_at: float) -> bool:
        """Return whether a finding is about a bystander, a dead host or a recent operation."""
        truth = self._truth
        if finding["kind"] in ("service-down", "service-lost"):  # `_pages_are_true` checks these
            return True
        # Members report on themselves, and their reports are cached.
        reported_at = asked_at - bounds.STATUS_CACHE_S
        if reported_at < truth.stepped_at + truth.seconds(bounds.SPREAD):
            return True
        named = [member for member in truth.members if member.name in finding["members"]]
        if finding["kind"] == "service-unreachable":
            return any(member.is_device for member in named)
        if any(member.is_bystander for member in named):
            return True
        dead = [one for one in truth.members if not one.has_process and not one.is_bystander]
        reportable = [member for member in dead if reported_at <= self._outages.forgotten_from(member)]
        if any(member in reportable for member in named):
            return True
        affected = {name for member in reportable for name in member.services}
        return bool(finding["services"]) and affected.issuperset(finding["services"])
