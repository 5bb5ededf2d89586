"""Checks what users see against the truth. It reads nothing but `View` and the status report.

A violation is named after one of four properties, and the rule that found it:

    no-false-denial    no node says "none" about a healthy service that it has heard of, without a confirmed verdict
    no-lasting-doubt   once settled, nodes that can know the truth list exactly what runs, and are ready
    one-story          all front ends agree; a doubt names the members awaited, and force-leave ends it
    true-status        the verdict is healthy only when the cluster is, and always when it is
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from shoal.protocol.swim.detector.suspicion import confirmations_expected
from shoal.simulations.operations.machine import SHARED_SERVICE
from shoal.simulations.operations.truth import Member, State, Truth
from shoal.simulations.operations.view import View
from shoal.simulations.result import Violation

AT_ONCE_S = 1.0
UNCONFIRMED_FACTOR = 5
"""How many times longer than usual a verdict may take without confirmations."""
OUTAGES_OF_FLAPPING = 2
"""A member that was seen to go down this often may be reported as flapping after it has recovered."""

Breaches = Iterator[tuple[str, str]]
"""Rules, each with what was observed."""


class Oracle:
    """Collects the first violation of each rule. `counts` shows how often the conditional rules applied."""

    def __init__(self, truth: Truth) -> None:
        self.violations: dict[str, Violation] = {}
        self.counts: Counter[str] = Counter()
        self._truth = truth
        self._outages: Counter[tuple[str, str]] = Counter()
        """By the names of the observer and the member."""

    def report(self, observer: Member, breaches: Iterable[tuple[str, str]]) -> None:
        """Record violations at a node."""
        for rule, text in breaches:
            self.violations.setdefault(rule, Violation(rule, self._truth.now, observer.name, text))

    def check(self, views: Mapping[Member, View]) -> None:
        """Check the views of all running nodes."""
        truth = self._truth
        for member, view in views.items():
            member.id = view.id
        for member, view in views.items():
            before = set(member.run.live_since)
            self.report(member, self._check_ghosts(member, view))
            truth.learn(member, view)
            self._outages.update((member.name, one.name) for one in before.difference(member.run.live_since))
            self.counts["partial views" if view.is_partial else "complete views"] += 1
            self.report(member, self._check_denials(member, view))
            self.report(member, _check_agreement(view))
            self.report(member, self._check_doubt(member, view))
        for group in truth.groups if truth.is_settled else ():
            is_right = can_know = truth.can_know(group) and not self._awaits_verdict(group, views)
            self.counts["settled views that must be exact" if can_know else "other settled views"] += len(group)
            for member in group:
                if can_know and (breaches := list(self._check_exact(views[member], group))):
                    self.report(member, breaches)
                    is_right = False
                self.report(member, self._check_settled(member, views[member], group))
            if is_right:
                truth.on_agreement(group)

    def _awaits_verdict(self, group: list[Member], views: Mapping[Member, View]) -> bool:
        """Return whether a group may still list an absent member, because it cannot confirm the suspicion.

        That is so if it lacks UDP, or if the member is paused and the group is small. Lifeguard's timeout without
        confirmations is 24 probe intervals in `lan`, and silent relays slow the probes.
        """
        truth = self._truth
        absent = set().union(*(views[member].live for member in group)) - {member.id for member in group}
        paused = {member.id for member in truth.members if member.state is State.PAUSED}
        listed_count = max(len(views[member].members) for member in group)
        is_few = len(group) <= max(len(paused), confirmations_expected(truth.alpha, listed_count))
        is_unconfirmed = (is_few and absent & paused) or (absent and not truth.is_meshed(group, ["udp"]))
        return bool(is_unconfirmed) and truth.now - truth.changed_at < UNCONFIRMED_FACTOR * truth.settle_s

    def _check_denials(self, observer: Member, view: View) -> Breaches:
        truth = self._truth
        if denying := view.denying(observer.service) or view.denying(SHARED_SERVICE):
            yield "no-false-denial/own", f"{_join(denying)} deny the node's own instance"
        for member in truth.members:
            if member.state is State.PAUSED and not member.has_joined:  # it has yet to send its services to anyone
                continue
            if member.has_process and member in observer.heard_of and (denying := view.denying(member.service)):
                denial = f"{_join(denying)} deny {member.service}"
                if truth.now - observer.run.live_since.get(member, truth.now) > truth.spread_s:
                    yield "no-false-denial/live", f"{denial}, although {member.name} is listed as live"
                elif member not in observer.verdicts:
                    yield "no-false-denial/unconfirmed", f"{denial}, without a confirmed verdict on {member.name}"

    def _check_ghosts(self, observer: Member, view: View) -> Breaches:
        """A dead member must not own keys again once every node has declared it failed."""
        members, live = self._truth.members, view.live
        for member in members:
            is_dead = not member.has_process and member.id in live
            if is_dead and not any(member in one.peers for one in members if one.has_process):
                dismissed = [one.dismissed_at[member] for one in members if member in one.dismissed_at]
                if dismissed and min(dismissed) > member.run.started_at and member not in observer.run.live_since:
                    yield "one-story/ghost", f"{member.name} is live again, although it is down and all nodes knew that"

    def _check_doubt(self, observer: Member, view: View) -> Breaches:
        run, truth = observer.run, self._truth
        if not view.is_partial:
            return
        if not view.missing and (run.was_complete or not run.seeds):
            yield "one-story/unnamed", "the view is partial, but no member is missing"
        is_alone = not (observer.peers or run.seeds) and len(truth.group_of(observer)) == 1
        if is_alone and truth.now - run.started_at >= AT_ONCE_S:
            yield "no-lasting-doubt/alone", "the view is partial, although the node knew that all its peers are gone"

    def _check_exact(self, view: View, group: list[Member]) -> Breaches:
        if view.is_partial:
            yield "no-lasting-doubt/partial", f"the view is still partial, missing {_join(view.missing.values())}"
            return
        if not view.is_ready:
            yield "no-lasting-doubt/ready", "/readyz still fails"
        if view.live != {member.id for member in group}:
            listed = _join(view.members[id].name for id in view.live)
            yield "no-lasting-doubt/members", f"{listed} are live, instead of {_join(one.name for one in group)}"
            return
        for service, found in view.lookups.items():
            hosts = frozenset(member.host for member in group if service in (SHARED_SERVICE, member.service))
            if found["DNS"] != hosts:
                yield "no-lasting-doubt/services", f"{service} has {_show(found['DNS'])}, instead of {_show(hosts)}"

    def _check_settled(self, observer: Member, view: View, group: list[Member]) -> Breaches:
        """Check what holds even for a node that cannot know the whole truth."""
        run = observer.run
        for member in self._truth.members:
            is_failed = member.id in view.members and view.members[member.id].status == "failed"
            if member in observer.forced and (is_failed or member.id in view.missing):
                yield "one-story/force-leave", f"{member.name} is still failed or missing after a force-leave"
        unsynced = [one.name for one in run.live_since if one in group and not view.serves(one.service)]
        if view.is_ready and unsynced and 2 * len(unsynced) >= len(run.live_since) and not run.could_sync:
            yield "one-story/ready", f"/readyz passes, although the node cannot sync with {_join(unsynced)}"
        if len(group) == 1 and observer.has_joined and not self._truth.awaits_seeds(group):
            if run.was_complete and not view.is_ready:
                yield "one-story/unready", "/readyz fails merely because the node is alone"
            if not view.serves(observer.service):
                yield "no-lasting-doubt/own", "the node still does not serve its own instance"

    def check_status(self, observer: Member, view: View, status: Any) -> None:
        """Check a status report. The view must have been the same before and after it."""
        self.counts["healthy reports" if status["verdict"] == "healthy" else "unhealthy reports"] += 1
        self.report(observer, self._check_status(observer, view, status))

    def _check_status(self, observer: Member, view: View, status: Any) -> Breaches:
        truth, group = self._truth, self._truth.group_of(observer)
        if +Counter(status["members"]) != Counter(member.status for member in view.members.values()):
            yield "one-story/status", f"status counts {status['members']}, unlike the member list"
        problem = self._find_problem(view, group)
        if status["verdict"] == "healthy":
            if problem:
                yield "true-status/healthy", f"status is healthy, although {problem}"
        elif not problem and truth.is_settled and truth.can_know(group) and len(view.live) == len(group):
            for finding in status["findings"]:
                crashes = {member.name: member.crash_count for member in truth.members}
                counts = (max(self._outages[observer.name, name], crashes.get(name, 0)) for name in finding["members"])
                outages = min(counts, default=0)
                if finding["kind"] != "member-flapping" or outages < OUTAGES_OF_FLAPPING:
                    yield "true-status/unhealthy", f"nothing is wrong, but status says: {finding['summary']}"

    def _find_problem(self, view: View, group: list[Member]) -> str:
        if view.is_partial or not view.is_ready:
            return "the view is partial" if view.is_partial else "/readyz fails"
        if failed := [member.name for member in view.members.values() if member.status == "failed"]:
            return f"{_join(failed)} has failed"
        if self._truth.is_settled:
            if absent := view.live - {member.id for member in group}:
                return f"{_join(view.members[id].name for id in absent)} is down or unreachable"
            if not self._truth.is_meshed(member for member in group if member.id in view.live):
                return "a link between live members is blocked"
        return ""


def _check_agreement(view: View) -> Breaches:
    for service, found in view.lookups.items():
        if len(set(found.values())) > 1:
            yield "one-story/lookups", f"{service}: " + "; ".join(f"{by} has {_show(one)}" for by, one in found.items())
        elif found["DNS"] == (frozenset() if view.is_partial else None):
            state = "partial" if view.is_partial else "complete"
            yield "one-story/completeness", f"{service} has {_show(found['DNS'])} in a {state} view"
    if len(set(map(tuple, view.live_hosts.values()))) > 1 or view.ring_size != len(view.live):
        yield "one-story/members", f"the live members are {view.live_hosts}, and {view.ring_size} own keys"
    if len(set(view.doubts.values())) > 1:
        yield "one-story/partial", f"the front ends disagree on whether the view is partial: {view.doubts}"


def _join(names: Iterable[str]) -> str:
    return ", ".join(sorted(names)) or "nobody"


def _show(found: Iterable[str] | None) -> str:
    return "an error" if found is None else ", ".join(sorted(found)) or "no instance"
