"""The promises, checked against what users see. No rule, constant or formula here comes from the product.

A violation is named after its promise, and the way in which that was broken:

    detector     No member is failed, or has its services denied, before the configured timeouts have passed.
                 With a link timeout, that is the timeout of another datacenter's member that has no live neighbor.
    lacking      A node that lacks a live member's services returns an error in place of an empty result.
                 The services of a member that joins, or boots after a failure, first have the time to spread.
    doubt        A large loss is doubted for 45 probe intervals. No view is partial without a reason.
    isolation    A running node that loses all of two or more peers to silence is isolated. No other node is.
    seeds        A new node serves its own services within 10 s. A node that has been ready stays ready.
    one-story    Every interface agrees with every other, except as `lone_restart` says.
    reachable    A member that is reachable by any path is never failed. One that every relay reaches is no suspect.
    dead         A dead member is failed in bounded time, whatever else is cut, and is reaped on schedule.
                 A link timeout does not delay the verdict on a host that has a live neighbor.
    restart      A member that announced a restart stays listed.
    changes      A change to a service, a check or a tag reaches everyone. `lateness` says how soon.
    left         Exactly the members that left, or were forced to, are listed as left.
    catalog      No live instance gives way to deleted ones or to departed members, and nothing deleted comes back.
    deploy       A deploy never empties a service: an instance stays listed until its replacement is.
    rejected     A new node that its seeds reject starts no cluster, but serves its own services.
    rejoin       A node that left and is started again doubts until it has rejoined, or for 45 probe intervals.
    returning    A returning member's instances count only once they are current.
    external     An external entry outlives its hosts, and what was removed stays removed. See `durability`.
    bystander    The troubles of a host that offers nothing change no other host's answers. See `bystanders`.
    lists        The errors of the lists of services end, and the lists are then right. See `balancers`.
    watcher      A client that watches one service keeps its backends while its node is cut off. See `watchers`.
    departure    A script's or webhook's list is exactly the live members that match. See `departures`.
    maintenance  A host that is down in maintenance raises no finding for an hour. See `maintenance`.
    disk         A failing disk decides the response to a change, never its effect. See `disks` and `disk_steps`.
    drill        When the hosts of a service lose power at the end of a history, the survivors page. See `drill`.
    private      Nobody sends to the private address of a dial-only member.
    true-status  Status is healthy only when the cluster is, and always when it is. See `true_status`.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from math import inf
from typing import Any

from shoal.simulations.histories import bounds
from shoal.simulations.histories.alarms import Service, Verdicts
from shoal.simulations.histories.allowance import Allowances
from shoal.simulations.histories.answers import Answers, Breaches
from shoal.simulations.histories.balancers import Balancers
from shoal.simulations.histories.bystanders import Bystanders
from shoal.simulations.histories.datacenters import Datacenters
from shoal.simulations.histories.departures import Departures
from shoal.simulations.histories.disks import Disks
from shoal.simulations.histories.durability import Durability
from shoal.simulations.histories.entries import Entry
from shoal.simulations.histories.isolation_grace import excuse_expired_grace, find_lasting_errors, follow_isolation
from shoal.simulations.histories.lateness import Lateness
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.lone_restart import excuse_lone_restart
from shoal.simulations.histories.maintenance import Maintenance
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.staleness import find_stale, find_stale_instances
from shoal.simulations.histories.true_status import TrueStatus
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import LIVE, Answer, Lookup, View, show_lookup
from shoal.simulations.histories.watchers import Watchers
from shoal.simulations.histories.wording import join, names_of
from shoal.simulations.operations.machine import DEPLOYED_SERVICE, SHARED_SERVICE
from shoal.simulations.result import Violation


class Oracle:
    """Collects the first violation of each rule.

    Attributes:
        counts: How often the conditional rules applied.
        is_waiting: Whether the latest views have something wrong that is not overdue yet.
    """

    def __init__(self, ledger: Ledger, *, is_skewed: bool) -> None:
        self.violations: dict[str, Violation] = {}
        self.counts: Counter[str] = Counter()
        self.is_waiting = False
        self._ledger = ledger
        self._truth = ledger.truth
        self._datacenters = Datacenters(ledger, self.counts)
        self._lateness = Lateness(ledger, self.counts)
        self._durability = Durability(ledger, self.counts)
        self._allowances = Allowances(ledger.truth, ledger.conditions)
        self._bystanders = Bystanders(ledger, self.counts)
        self._balancers = Balancers(ledger, self.counts)
        self._watchers = Watchers(ledger, self.counts)
        self._departures = Departures(ledger.truth, self.counts)
        self._maintenance = Maintenance(ledger, self.counts)
        self._disks = Disks(ledger.truth, self.counts)
        self._true_status = TrueStatus(ledger, self._disks, is_skewed=is_skewed)

    def report(self, member: Member, breaches: Iterable[tuple[str, str]]) -> None:
        """Record violations at a node."""
        for rule, text in breaches:
            self.violations.setdefault(rule, Violation(rule, self._truth.now, member.name, text))

    def check(self, views: Mapping[Member, View]) -> None:
        """Check the views of all running nodes."""
        nodes = self._ledger.nodes
        self._departures.forget_absent()
        for member, view in views.items():
            follow_isolation(self._truth, nodes[member], view)
            self.report(member, find_lasting_errors(self._truth, nodes[member], view))
            self.report(member, self._watchers.check(nodes[member], view))
            self.report(member, self._departures.check(member, view))
        views = {member: self._excuse_dialects(nodes[member], view) for member, view in views.items()}
        self._ledger.record(views)
        self.is_waiting = self._departures.is_waiting
        promises = (
            self._only_the_detector_decides,
            self._lacking_services_give_errors,
            self._large_loss_is_doubted,
            self._doubt_has_a_reason,
            self._seeds_do_not_hold_a_node_up,
            self._interfaces_tell_one_story,
            self._reachable_members_are_live,
            self._dead_members_are_failed,
            self._announced_restart_stays_listed,
            self._changes_reach_everyone,
            self._failed_and_left_differ,
            self._watchers_are_current,
            self._deploys_reach_everyone,
            self._node_that_left_doubts,
            self._datacenters.check,
            self._lookups_pass_over_unusable_datacenters,
            self._lateness.check,
            self._entries_outlive_hosts,
            self._bystanders.check,
            self._every_error_ends,
            self._node_is_useful_without_its_disk,
        )
        for member, view in views.items():
            node = self._ledger.nodes[member]
            for promise in promises:
                self.report(member, promise(node, view))
            self.counts["partial views" if view.is_partial else "complete views"] += 1
            node.run.was_ready |= view.is_ready
            if view.is_partial:
                node.run.partial_at = self._truth.now
            else:
                node.run.complete_at = self._truth.now
            self._maintenance.record(node, view)
        self._maintenance.expire()

    def _excuse_dialects(self, node: Observer, view: View) -> View:
        """Return the view without the differences between the front ends that the manual allows."""
        view = self._watchers.excuse(node, view)
        return excuse_expired_grace(self._truth, node, excuse_lone_restart(self._truth, node, view))

    def _is_overdue(self, deadline: float) -> bool:
        """Return whether something that is still wrong should have come right by now."""
        self.is_waiting |= self._truth.now <= deadline < inf
        return self._truth.now > deadline

    def _after(self, at: float, intervals: float) -> float:
        return at + self._truth.seconds(intervals)

    def _denials(self, node: Observer, view: View) -> Iterator[tuple[Member, str]]:
        """Yield the members whose services the node denies, although it should know them."""
        for member in self._truth.current.values():
            if node.known.get(member, inf) <= self._truth.now and (denying := member.denied_by(view)):
                yield member, f"{join(denying)} deny {member.service}"

    # --- the six promises -----------------------------------------------------------------------

    def _only_the_detector_decides(self, node: Observer, view: View) -> Breaches:
        verdicts = {one: f"{one.name} is failed" for one in node.others if node.status_of(one) == "failed"}
        for member, denial in self._denials(node, view):
            if member not in node.run.live_since:
                verdicts.setdefault(member, f"{denial}, and {member.name} is {node.status_of(member)}")
        for member, verdict in verdicts.items():
            if member in node.may_fail or member in node.may_see_left:
                continue
            if (outage := node.run.outages.get(member)) is None:
                yield "reachable/failed", f"{verdict}, although it is reachable and no timeout has passed"
            else:
                lasted = f"{outage.last_at - outage.since:.1f} s from {outage.since:.1f} s"
                yield "detector/early", f"{verdict} after an outage of {lasted}; its timeout is {outage.timeout_s:g} s"

    def _lacking_services_give_errors(self, node: Observer, view: View) -> Breaches:
        denying = view.denying(node.member.service) or view.denying(SHARED_SERVICE)
        if denying and node.member.must_be_served:
            yield "lacking/own", f"{join(denying)} deny the node's own instance"
        for member, denial in self._denials(node, view):
            if (since := node.run.live_since.get(member)) is not None:
                yield "lacking/denied", f"{denial}, although {member.name} has been listed as live since {since:.1f} s"

    def _large_loss_is_doubted(self, node: Observer, view: View) -> Breaches:
        if (doubt := self._ledger.losses[node.member].required) is None:
            return
        self.counts["views that must doubt a loss"] += 1
        how = "across a restart" if doubt.is_across_restart else "together"
        loss = f"{names_of(doubt.lost)} of {doubt.alive_count} members went silent {how} at {doubt.at:.1f} s"
        if denied := [member for member in doubt.lost if member.denied_by(view)]:
            since = f"{self._truth.now - doubt.counts_from:.1f} s into the doubt"
            yield "doubt/skipped", f"the services of {names_of(denied)} are denied {since}, although {loss}"
        if doubt.is_isolation and doubt.has_all_verdicts:
            if not view.is_isolated:
                yield "isolation/skipped", f"the node is not isolated, although {loss}"
            elif unnamed := [member for member in doubt.lost if member.id not in view.missing]:
                yield "isolation/unnamed", f"`missing` lacks {names_of(unnamed)}, although {loss}"

    def _doubt_has_a_reason(self, node: Observer, view: View) -> Breaches:
        losses = self._ledger.losses[node.member]
        may_be_isolated = self._truth.now <= losses.may_be_isolated_until
        state = f"live: {names_of(node.run.live_since)}; missing: {join(view.missing.values())}"
        if view.is_isolated and not may_be_isolated:
            yield "isolation/false", f"the node is isolated, but has not lost all of two or more peers ({state})"
        for member, at in node.reaped_at.items():
            if member.id in view.missing and self._truth.now > self._after(at, bounds.DOUBT):
                yield "doubt/reaped", f"{member.name} is missing, although it was reaped at {at:.1f} s"
        if not view.is_partial or may_be_isolated or self._waits_for_seeds(node):
            return
        deadlines = {"its start": node.member.started_at + bounds.NEW_NODE_S}
        deadlines["a full catalog"] = self._after(node.run.full_at, bounds.RECOVERY)
        if node.left_behind or node.left_in_doubt:
            deadlines["its leave"] = self._after(node.member.started_at, bounds.DOUBT + bounds.LATE)
        if losses.doubted:
            deadlines[f"the loss of {names_of(losses.doubted)}"] = losses.may_doubt_until
        for member in node.awaited:
            deadlines[f"waiting for {member.name}"] = self._may_lack_until(node, view, member)
        reason = max(deadlines, key=deadlines.__getitem__)
        if self._is_overdue(deadlines[reason]):
            ended = f"the last reason, {reason}, ended at {deadlines[reason]:.1f} s"
            if 0 < losses.may_doubt_until < self._truth.now:
                ended += f", and the doubt of a loss at {losses.may_doubt_until:.1f} s"
            yield "doubt/lasting", f"the view is partial ({state}); {ended}"

    def _waits_for_seeds(self, node: Observer) -> bool:
        seeds = node.member.seeds
        return bool(seeds) and node.member.host not in seeds and not node.has_had_peer

    def _may_lack_until(self, node: Observer, view: View, member: Member) -> float:
        """Return how long a member without a verdict can be the reason for a partial view."""
        run = node.run
        if member in run.live_since:
            news_at = max(member.changed_at, run.live_since[member], run.reachable_since.get(member, 0))
            is_stale = find_stale(view, member) or find_stale_instances(view, member)
            has_all_facts = run.complete_at > self._after(news_at, bounds.SPREAD) and not is_stale
            has_unclear_path = member in node.paths.connected - node.paths.reachable
            if has_all_facts and not has_unclear_path:
                return -inf
        return min(self._must_know_by(node, member), self._must_fail_by(node, member))

    def _seeds_do_not_hold_a_node_up(self, node: Observer, view: View) -> Breaches:
        member, run = node.member, node.run
        bound_s = bounds.NEW_NODE_S if run.is_new else bounds.RESTARTED_NODE_S
        lacks_own_service = member.must_be_served and not view.serves(member.service)
        if lacks_own_service and self._is_overdue(member.started_at + bound_s):
            yield "seeds/own", f"the node does not serve its own service {bound_s} s after its start"
        is_alone = run.is_new and not node.has_had_peer and not node.paths.connected
        must_start_cluster = is_alone and member.host in member.seeds
        is_unready = not view.is_ready and member.disk_fault is None
        if must_start_cluster and is_unready and self._is_overdue(member.started_at + bound_s):
            yield "seeds/bootstrap", f"the node is not ready after {bound_s} s, although it is one of its own seeds"
        if is_alone and self._waits_for_seeds(node) and (view.is_ready or not view.is_partial):
            yield "seeds/unjoined", "the node is ready or has a complete view, although no seed has responded"
        if run.was_ready and is_unready:
            yield "seeds/unready", "/readyz fails, although it has passed before"

    def _interfaces_tell_one_story(self, node: Observer, view: View) -> Breaches:
        live_hosts = {view.members[id].host for id in view.live}
        state = "isolated" if view.is_isolated else "partial" if view.is_partial else "complete"
        for service, found in view.lookups.items():
            if len(set(found.values())) > 1:
                results = "; ".join(f"{by} has {show_lookup(one)}" for by, one in found.items())
                yield "one-story/lookups", f"{service}: {results}"
            elif found["DNS"] == (frozenset() if view.is_partial else None):
                yield "one-story/completeness", f"{service} has {show_lookup(found['DNS'])}, but the view is {state}"
            elif strays := (found["DNS"] or frozenset()) - live_hosts:
                yield "one-story/instances", f"{service} has {show_lookup(strays)}, where no member is listed as live"
        if view.alias is not None:
            yield from view.alias.find_contradictions()
        if len(set(map(tuple, view.live_hosts.values()))) > 1 or view.ring_size != len(view.live):
            yield "one-story/members", f"the live members are {view.live_hosts}, and {view.ring_size} own keys"
        native = sorted(f"{listed.host}={listed.status}" for listed in view.members.values())
        for front_end, statuses in view.statuses.items():
            if statuses != native:
                yield "one-story/embedding", f"{front_end} has {join(statuses)}, but HTTP has {join(native)}"
        if len(set(view.doubts.values())) > 1:
            yield "one-story/partial", f"the front ends disagree on whether the view is partial: {view.doubts}"
        if state != "partial" and not view.is_ready and node.member.disk_fault is None:
            yield "one-story/ready", f"/readyz fails, although the view is {state}"

    def _lookups_pass_over_unusable_datacenters(self, node: Observer, view: View) -> Breaches:
        for deadline, text in self._datacenters.find_unusable_results(node, view):
            if self._is_overdue(deadline):
                yield "failover/unusable", text

    def _every_error_ends(self, node: Observer, view: View) -> Breaches:
        for flaw in self._balancers.find_flaws(node, view):
            if self._is_overdue(flaw.deadline):
                yield flaw.rule, flaw.text

    def _node_is_useful_without_its_disk(self, node: Observer, view: View) -> Breaches:
        for flaw in self._disks.find_flaws(node.member, view):
            if self._is_overdue(flaw.deadline):
                yield flaw.rule, flaw.text

    # --- deploys and autoscaling ----------------------------------------------------------------

    def check_watched(self, member: Member, answer: Answer) -> None:
        """Check an answer as soon as a node's watcher gets it."""
        node = self._ledger.nodes[member]
        node.run.watched[answer.service] = answer
        self.counts["answers to watchers"] += 1
        self.report(member, self._answer_is_right(node, answer))
        self.report(member, self._lateness.check_watched(node, answer))

    def _answer_is_right(self, node: Observer, answer: Answer) -> Breaches:
        for owner in self._truth.members:
            answers = node.run.answers.setdefault((answer.service, owner), Answers(owner, self._truth))
            yield from answers.check(answer, is_new_process=node.is_new_process(owner))

    def _watchers_are_current(self, node: Observer, view: View) -> Breaches:
        if len(set(view.deployed.values())) > 1:
            yield "one-story/deployed", f"{join(view.deployed)} disagree on the instances of {DEPLOYED_SERVICE}"
        for service, answer in view.answers.items():
            yield from self._answer_is_right(node, answer)
            watched = node.run.watched.get(service)
            is_error = answer.is_withheld or (answer.is_partial and not answer.instances)
            if not is_error and (watched is None or watched.instances != answer.instances):
                yield "one-story/watcher", f"the watcher of {service} has not been given the current instances"

    def _deploys_reach_everyone(self, node: Observer, view: View) -> Breaches:
        if self._admits_overflow(node, view):
            return
        for member in (node.member, *node.run.live_since):
            own_deadline = member.started_at + bounds.RESTARTED_NODE_S
            deadline = own_deadline if member is node.member else self._must_have_change_by(node, member)
            if (stale := find_stale_instances(view, member)) and self._is_overdue(deadline):
                yield "changes/deploy", f"{stale}; {member.name} last started or changed at {member.changed_at:.1f} s"

    def _admits_overflow(self, node: Observer, view: View) -> bool:
        return view.is_partial and self._truth.now <= self._after(node.run.full_at, bounds.RECOVERY)

    def _node_that_left_doubts(self, node: Observer, view: View) -> Breaches:
        if node.left_behind and self._truth.now < self._after(node.sought_since, bounds.DOUBT - bounds.EARLY):
            self.counts["views that must doubt after a leave"] += 1
            if denied := [one for one in node.left_behind if one.has_process and one.denied_by(view)]:
                yield "rejoin/denied", f"the services of {names_of(denied)} are denied before the node has rejoined"

    def check_rejected(self, member: Member, view: View, status: Any) -> None:
        """Check a new node that is one of its own seeds, and whose key the others have rejected for a while."""
        self.counts["views of a rejected node"] += 1
        if view.is_ready or any(map(view.denying, view.lookups)):
            self.report(member, [("rejected/cluster", "the node is ready or denies services, with a retired key")])
        if member.has_initial_services and not view.serves(member.service):
            self.report(member, [("rejected/own", "the node does not serve its own service")])
        if "key" not in str(status["findings"]):
            self.report(member, [("rejected/status", "status does not name the key")])

    # --- turnover -------------------------------------------------------------------------------

    def _entries_outlive_hosts(self, node: Observer, view: View) -> Breaches:
        trusts_home = self._datacenters.misses_only_remote_members(node, view)
        for entry, found in view.entries.items():
            is_trusted = trusts_home and entry.datacenter == node.member.datacenter
            yield from self._durability.check(node, entry, found, may_doubt=view.is_partial and not is_trusted)

    def check_watched_entry(self, member: Member, entry: Entry, found: Lookup) -> None:
        """Check an external entry as soon as a blocking query returns it, however briefly that result lasts."""
        node = self._ledger.nodes[member]
        self.report(member, self._durability.check(node, entry, {"a blocking query": found}, may_doubt=True))

    # --- the other properties -------------------------------------------------------------------

    def _must_know_by(self, node: Observer, member: Member) -> float:
        if (deadline := node.run.must_know.get(member)) is None:
            return inf
        return max(deadline.at, member.changed_at + deadline.bound_s)

    def _must_have_change_by(self, node: Observer, member: Member) -> float:
        run = node.run
        recovered_at = self._must_know_by(node, member)
        if member not in run.up_to_date or member not in node.paths.by_gossip:
            return recovered_at
        # The other members may not know yet that one of the two has joined or returned.
        met_at = max(run.live_since[member], run.reachable_since.get(member, -inf))
        sent_at = max(member.changed_at, self._after(met_at, bounds.SPREAD))
        impairment_s = self._allowances.impairment_s(member, node.member, sent_at)
        return min(recovered_at, self._after(sent_at, bounds.DELIVERY) + impairment_s)

    def _must_fail_by(self, node: Observer, member: Member) -> float:
        if (deadline := node.run.must_fail.get(member)) is None:
            return inf
        # The node may have heard of the member only after it died.
        counts_from = max(member.announced_until, node.run.live_since.get(member, -inf))
        return max(deadline.at, counts_from + deadline.bound_s)

    def _reachable_members_are_live(self, node: Observer, view: View) -> Breaches:
        del view
        for member, deadline in node.run.must_know.items():
            if member not in node.run.live_since and self._is_overdue(deadline.at):
                state = f"{member.name} is {node.status_of(member)}"
                yield "reachable/absent", f"{state}, although it has been reachable for over {deadline.bound_s:g} s"

    def _dead_members_are_failed(self, node: Observer, view: View) -> Breaches:
        del view
        truth = self._truth
        for member, since in node.run.live_since.items():
            state = f"{member.name} is {node.status_of(member)}"
            if self._is_overdue(self._must_fail_by(node, member)):
                bound_s = node.run.must_fail[member].bound_s
                yield "dead/live", f"{state}, although no path has led to it for over {bound_s:g} s"
            if since == truth.now and self._is_long_dead(node, member):
                yield "dead/ghost", f"{state}, although it is down and the other nodes declared it failed long ago"
        for (member, status, _), since in node.run.kept_since.items():
            if truth.now > self._after(since + truth.timeouts.reap_after_s, bounds.LATE):
                yield "dead/unreaped", f"{member.name} has been listed as {status} since {since:.1f} s"

    def _is_long_dead(self, node: Observer, member: Member) -> bool:
        truth = self._truth
        timeouts_s = truth.timeouts.longest_s + truth.timeouts.link_timeout_s
        long_ago = truth.now - timeouts_s - truth.seconds(bounds.OLD_VERDICT)
        peers = [peer for peer in self._ledger.peers_of(node) if peer.member in node.run.live_since]
        verdicts = [peer.run.gone_since.get(member, ("", inf))[1] for peer in peers]
        is_dead = not member.has_process and member.started_at < min(verdicts, default=-inf)
        return is_dead and max(verdicts) < long_ago

    def _announced_restart_stays_listed(self, node: Observer, view: View) -> Breaches:
        for member in node.run.told - node.may_see_left:
            if self._after(self._truth.now, bounds.EARLY) < member.announced_until:
                self.counts["views of an announced restart"] += 1
                if node.status_of(member) != "alive" or member.denied_by(view):
                    found = show_lookup(view.lookups[member.service]["DNS"])
                    state = f"{member.name} is {node.status_of(member)} at {found}"
                    yield (
                        "restart/dropped",
                        f"{state}, although it is not due back until {member.announced_until:.1f} s",
                    )

    def _changes_reach_everyone(self, node: Observer, view: View) -> Breaches:
        run = node.run
        if self._admits_overflow(node, view):
            run.up_to_date.clear()
            return
        for member in (node.member, *(one for one in run.live_since if one in node.paths.connected)):
            if not (stale := find_stale(view, member)):
                # A node that lacks all the facts of a member in maintenance has the right lookups too.
                if not find_stale_instances(view, member) and not member.is_in_maintenance:
                    run.up_to_date.add(member)
                continue
            own_deadline = member.changed_at + bounds.RESTARTED_NODE_S
            deadline = own_deadline if member is node.member else self._must_have_change_by(node, member)
            if self._is_overdue(deadline):
                yield "changes/stale", f"{stale}; {member.name} last started or changed at {member.changed_at:.1f} s"

    def _failed_and_left_differ(self, node: Observer, view: View) -> Breaches:
        is_quiet = self._truth.now > self._after(self._truth.stepped_at, bounds.RECOVERY)
        for member in node.others:
            status = node.status_of(member)
            if status == "left" and member not in node.may_see_left:
                yield "left/false", f"{member.name} is listed as left, although it never left"
            if member.has_left and member in node.run.told and (status == "failed" or (status in LIVE and is_quiet)):
                yield "left/ignored", f"{member.name} is {status}, although it left"
            if member in node.run.forced and is_quiet and (status == "failed" or member.id in view.missing):
                yield "left/force-leave", f"{member.name} is still failed or missing after a force-leave"

    def check_journal(self, member: Member, entries: list[Any]) -> None:
        """Check the member events that a node has recorded since the cluster recovered from the last operation."""
        if not self._truth.is_lossy:
            self.report(member, self._relays_prevent_suspicion(self._ledger.nodes[member], entries))

    def check_verdicts(self, member: Member, entries: list[Any]) -> None:
        """Check all the member events that a node has recorded."""
        node = self._ledger.nodes[member]
        failed = {entry.get("id") for entry in entries if entry["event"] == "member-failed"}
        if wronged := [one for one in node.others if one.id in failed and one not in node.may_have_failed]:
            self.report(member, [("detector/brief", f"{names_of(wronged)} was failed, although no timeout has passed")])

    def _relays_prevent_suspicion(self, node: Observer, entries: list[Any]) -> Breaches:
        truth, group = self._truth, {node.member, *node.paths.connected}
        suspected = {entry.get("id") for entry in entries if entry["event"] == "member-suspect"}

        def always_hears(prober: Member, target: Member) -> bool:
            # Relays are picked at random, so every one of them must work.
            relays = self._ledger.nodes[prober].run.live_since.keys() - {target}
            can_relay = [one in group and truth.has_udp(prober, one) and truth.has_udp(one, target) for one in relays]
            is_heard = truth.has_udp(prober, target) or (bool(relays) and all(can_relay))
            outage_ended_at = self._ledger.nodes[prober].run.reachable_since.get(target, inf)
            return is_heard and outage_ended_at <= truth.stepped_at

        for member in node.run.live_since:
            if member.id in suspected and all(always_hears(prober, member) for prober in group - {member}):
                yield "reachable/suspected", f"{member.name} was suspected, although every probe of it has a path"

    # --- status ---------------------------------------------------------------------------------

    def check_status(self, member: Member, status: Any, asked_at: float) -> None:
        """Check a status report. The node's view must have been the same before and after it."""
        self.counts["healthy reports" if status["verdict"] == "healthy" else "unhealthy reports"] += 1
        self.report(member, self._true_status.check(self._ledger.nodes[member], status, asked_at))
        self.report(member, self._datacenters.check_status(self._ledger.nodes[member], status, asked_at))
        self.report(member, self._lateness.check_status(self._ledger.nodes[member], status, asked_at))
        self.report(member, self._maintenance.check_status(self._ledger.nodes[member], status, asked_at))
        self.report(member, self._disks.check_status(self._ledger.nodes[member], status, asked_at))

    def check_findings(self, member: Member, status: Any, paged: set[Service], asked_at: float) -> None:
        """Check what a status report pages for. Unlike in `check_status`, the view may have changed meanwhile."""
        self.report(member, self._bystanders.check_status(self._ledger.nodes[member], status, paged, asked_at))

    def check_exported(self, member: Member, verdicts: Verdicts) -> None:
        """Check the service verdicts in a node's metrics."""
        self.report(member, self._bystanders.check_exported(self._ledger.nodes[member], verdicts))
