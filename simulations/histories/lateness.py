"""The promises about how late a catalog change may be. Like `oracle`, this module takes no rule from the product.

    late                 Each change to an instance or a check is visible within its `allowance`.
    true-status/behind   A node that stays behind on an owner's changes reports that in its status.

A watcher's answer holds until its next one, so the delay of a deployed instance is measured exactly. The status of a
check is only sampled.
"""

from collections import Counter
from typing import Any, NamedTuple

from shoal.simulations.histories import bounds
from shoal.simulations.histories.allowance import Allowance, Allowances
from shoal.simulations.histories.answers import Breaches, show
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import Answer, View
from shoal.simulations.operations.machine import CHANGING_SERVICE, DEPLOYED_SERVICE

UNRELATED_FINDINGS = ("service-down", "service-degraded", "clock-skew")
"""Every deploy has a failing instance, so an unhealthy verdict alone says nothing about the node's copy."""


class Lag(NamedTuple):
    """A change that a node does not show yet."""

    changed_at: float
    change: str


class Lateness:
    """Checks views, answers and status reports. `counts` records how often the conditional rules applied."""

    def __init__(self, ledger: Ledger, counts: Counter[str]) -> None:
        self._truth = ledger.truth
        self._counts = counts
        self._allowances = Allowances(ledger.truth, ledger.conditions)

    def check(self, node: Observer, view: View) -> Breaches:
        """Check a view."""
        if DEPLOYED_SERVICE not in view.answers:  # real agents, whose delays include waiting for a CPU
            return
        node.run.deployed = view.answers[DEPLOYED_SERVICE]
        for owner in node.run.live_since:
            for lag in _find_lags(view, owner):
                yield from self._change_is_prompt(node, owner, lag)

    def check_watched(self, node: Observer, answer: Answer) -> Breaches:
        """Check the answer that a watcher has had until it got this one."""
        if answer.service != DEPLOYED_SERVICE:
            return
        previous = node.run.deployed
        node.run.deployed = answer
        for owner in node.run.live_since:
            if previous is not None and (lag := _find_instance_lag(previous, owner)):
                yield from self._change_is_prompt(node, owner, lag)

    def _change_is_prompt(self, node: Observer, owner: Member, lag: Lag) -> Breaches:
        if (allowance := self._allowance(node, owner, lag)) is None:
            return
        self._counts["delays of changes"] += 1
        delay_s = self._truth.now - lag.changed_at
        if delay_s > allowance.seconds:
            state = f"{lag.change} at {lag.changed_at:.2f} s is not visible after {delay_s:.2f} s"
            yield f"late/{allowance.circumstance}", f"{state}; the limit is {allowance.seconds:.2f} s"

    def _allowance(self, node: Observer, owner: Member, lag: Lag) -> Allowance | None:
        may_be_full = lag.changed_at <= node.run.full_at + self._truth.seconds(bounds.RECOVERY)
        if may_be_full or owner.may_seem_in_maintenance or owner not in node.run.up_to_date:
            return None
        return self._allowances.of(owner, node.member, lag.changed_at)

    def check_status(self, node: Observer, status: Any, asked_at: float) -> Breaches:
        """Check that status reports a problem if the node has long been behind a member that it is in contact with."""
        assert node.view is not None
        if not node.view.answers:
            return
        is_reported = any(finding["kind"] not in UNRELATED_FINDINGS for finding in status["findings"])
        for owner in node.run.live_since:
            for lag in _find_lags(node.view, owner):
                delay_s = asked_at - lag.changed_at
                if delay_s <= self._truth.seconds(bounds.BEHIND) or self._allowance(node, owner, lag) is None:
                    continue
                self._counts["reports of a node that is behind"] += 1
                if not is_reported:
                    yield "true-status/behind", f"status does not report that {lag.change} is {delay_s:.1f} s late"


def is_behind(node: Observer) -> bool:
    """Return whether a node's latest view lacks a change of a live member."""
    view = node.view
    return view is not None and bool(view.answers) and any(_find_lags(view, one) for one in node.run.live_since)


def _find_lags(view: View, owner: Member) -> list[Lag]:
    if owner.may_seem_in_maintenance:  # its lookups do not show its changes
        return []
    lags = (_find_instance_lag(view.answers[DEPLOYED_SERVICE], owner), _find_check_lag(view, owner))
    return [lag for lag in lags if lag is not None]


def _find_instance_lag(answer: Answer, owner: Member) -> Lag | None:
    """Return the oldest registration or removal that an answer lacks."""
    listed = answer.of(owner.id)
    registered = owner.instances[DEPLOYED_SERVICE]
    changes = [(registered[one], "registration", one) for one in registered.keys() - listed]
    changes += [(owner.removed_at[one], "removal", one) for one in listed & owner.removed_at.keys()]
    if not changes:
        return None
    changed_at, kind, instance = min(changes)
    return Lag(changed_at, f"the {kind} of {show([instance])} on {owner.name}")


def _find_check_lag(view: View, owner: Member) -> Lag | None:
    is_listed = owner.host in (view.lookups[CHANGING_SERVICE]["DNS"] or ())
    if is_listed == (owner.check == "passing"):
        return None
    change = f"the change of {CHANGING_SERVICE} on {owner.name} to {owner.check or 'deregistered'}"
    return Lag(owner.check_changed_at, change)
