"""The promises about a node that stays alone for longer than `isolation_grace`.

Its Consul and Nomad APIs then return an empty result where DNS and the native API return an error. That lasts while it
is alone, and afterward while it doubts the same loss, but never for the service of a member that has returned. The
other rules see those results as errors, so they still catch one that comes too early.

    grace/error    A ready node has been isolated for the whole period, and a lookup in a dialect still fails.
"""

from dataclasses import replace
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.lone_restart import COUNTERPARTS
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Truth
from shoal.simulations.histories.view import Lookup, View


def follow_isolation(truth: Truth, node: Observer, view: View) -> None:
    """Record what a view shows of a node's grace period. Call it for every sample, before the other functions."""
    run = node.run
    has_company = len(view.live) > 1 and not view.is_isolated
    if node.company_at is None or (has_company and not view.is_partial):
        node.company_at = truth.now
    run.isolated_since = min(run.isolated_since, truth.now) if view.is_isolated else inf

    # The period begins with a verdict, which comes after the last complete view. It may end between two samples.
    is_due = truth.now >= node.company_at + truth.seconds(bounds.ISOLATION_GRACE - bounds.EARLY)
    has_clock_jumped = truth.clock_jumped_at >= node.company_at
    is_alone = not has_company or not node.paths.connected
    if (is_alone or run.was_alone) and (is_due or has_clock_jumped):
        run.may_have_given_up_at = truth.now
    run.was_alone = is_alone


def find_lasting_errors(truth: Truth, node: Observer, view: View) -> Breaches:
    """Yield the lookups of a dialect that fail although the grace period must be over."""
    since = node.run.isolated_since
    if not view.is_ready or truth.now <= since + truth.seconds(bounds.ISOLATION_GRACE + bounds.EARLY):
        return
    for service, found in view.lookups.items():
        # Consul's API fails a request for a datacenter that it no longer knows, as it does for one that never existed.
        results = found | view.by_datacenter[service].local if view.by_datacenter else found
        for dialect in COUNTERPARTS:
            if dialect in results and results[dialect] is None:
                yield "grace/error", f"{dialect} fails {service}, although the node is isolated since {since:.1f} s"


def excuse_expired_grace(truth: Truth, node: Observer, view: View) -> View:
    """Return the view with errors in place of the dialects' empty results, if the grace period may be over."""
    if truth.now > node.run.may_have_given_up_at + truth.seconds(bounds.DOUBT + bounds.LATE):
        return view
    returned = [one for one in node.paths.connected if one.id in view.live and not view.is_isolated]
    undeniable = {one.service: view.lookups[one.service] for one in returned if one.must_be_served}
    deployed = dict(view.deployed)
    if deployed and deployed["embedding"] is None and deployed["Consul"] == frozenset():
        deployed["Consul"] = None
    excused = view.map_lookups(_excuse)
    return replace(excused, lookups=excused.lookups | undeniable, deployed=deployed)


def _excuse(found: dict[str, Lookup]) -> dict[str, Lookup]:
    excused = dict(found)
    for dialect, counterpart in COUNTERPARTS.items():
        if found.get(dialect) == frozenset() and found[counterpart] is None:
            excused[dialect] = None
    return excused
