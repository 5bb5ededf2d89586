"""Large losses: when a node must doubt its verdicts, and when it may.

Members go silent "together" at about the same time, which is vague. So doubt is required only if a single step
silences them, and is allowed whenever their losses overlap.
"""

from collections.abc import Collection
from dataclasses import dataclass
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member, Truth


def is_large(lost: Collection[Member], alive_count: int) -> bool:
    """Return whether a loss is large. The members that were alive include the observer."""
    return len(lost) > 1 and 2 * len(lost) > alive_count


@dataclass(slots=True)
class RequiredDoubt:
    """A large loss that a node must doubt."""

    lost: set[Member]
    alive_count: int
    at: float
    connected: set[Member]
    """The members that remained."""
    is_across_restart: bool
    is_isolation: bool
    counts_from: float
    """The last time at which the node had no verdict yet, or was still isolated."""
    pending: set[Member]
    """The members that had gone silent earlier, and had no verdict yet."""
    has_begun: bool = False
    """Whether a verdict on one of `pending` has shown the large loss, before the first verdict on one of `lost`."""
    has_all_verdicts: bool = False


class LargeLosses:
    """The large losses of one process."""

    def __init__(self, node: Observer, truth: Truth, earlier: LargeLosses | None = None) -> None:
        """`earlier` belongs to the node's previous process."""
        self.required: RequiredDoubt | None = None
        self.doubted: set[Member] = set()
        """The members that it may doubt."""
        self.may_doubt_until = -inf
        self.may_be_isolated_until = -inf
        self._node = node
        self._truth = truth
        self._silent_at: dict[Member, float] = {}
        """When each member was last silent without a verdict."""
        self._unjudged: set[Member] = set()
        self._remembered = node.known.keys() - node.may_fail
        """The members without a verdict at the start. A real agent's first response may come after their verdicts."""
        if earlier is not None and earlier.doubted:
            self._allow(earlier.doubted)

    # --- what is required -----------------------------------------------------------------------

    def require(self, candidates: set[Member], alive: set[Member], *, is_across_restart: bool) -> None:
        """Require doubt if the step that just ended has silenced enough of the `candidates`."""
        truth, connected = self._truth, self._node.paths.connected
        lost = {member for member in candidates if self._is_silent(member, is_across_restart=is_across_restart)}
        alive_count = len(alive | connected) + 1
        if is_large(lost, alive_count):
            is_isolation = not is_across_restart and len(lost) + 1 == alive_count
            pending = set(self._node.awaited) - connected - lost
            self.required = RequiredDoubt(
                lost, alive_count, truth.now, connected, is_across_restart, is_isolation, truth.now, pending
            )

    def _is_silent(self, member: Member, *, is_across_restart: bool) -> bool:
        node = self._node
        has_said_why = member.announced_until > -inf or member in node.may_see_left
        is_refusing = self._truth.refuses(member, node.member) and not is_across_restart
        return member not in node.paths.connected and not has_said_why and not is_refusing

    def advance(self) -> None:
        """Drop a requirement once later steps have made it unclear."""
        if (doubt := self.required) is None:
            return
        has_company = not self._node.paths.connected <= doubt.connected
        is_still_silent = all(self._is_silent(one, is_across_restart=doubt.is_across_restart) for one in doubt.lost)
        may_be_small = not doubt.has_all_verdicts and (has_company or not is_still_silent)
        may_adopt_verdicts = doubt.is_across_restart and has_company
        if may_be_small or may_adopt_verdicts:
            self.required = None
        elif has_company or doubt.lost & self._node.may_see_left:
            doubt.is_isolation = False

    def _record_required(self, doubt: RequiredDoubt) -> None:
        truth, node = self._truth, self._node
        judged = doubt.lost.difference(node.awaited)
        doubt.has_all_verdicts |= judged == doubt.lost
        # A loss is doubted from its first verdict, and that may be on a member that went silent a little earlier.
        if judged_earlier := doubt.pending.difference(node.awaited):
            doubt.pending -= judged_earlier
            suspects = {member for member in doubt.lost if node.status_of(member) == "suspect"}
            failed = {member for member in judged_earlier if node.status_of(member) == "failed"}
            doubt.has_begun |= bool(failed) and is_large(suspects | failed, doubt.alive_count + len(failed))
        if doubt.is_isolation or not (judged or doubt.has_all_verdicts or doubt.has_begun):
            doubt.counts_from = truth.now
        if doubt.has_all_verdicts:
            doubt.lost -= node.paths.connected | node.may_see_left
        is_over = truth.now - doubt.counts_from > truth.seconds(bounds.DOUBT - bounds.EARLY)
        if is_over or not doubt.lost:
            self.required = None

    # --- what is allowed ------------------------------------------------------------------------

    def record(self, peers: list[LargeLosses]) -> None:
        """Take the node's latest view into account. `peers` are those that are connected to it."""
        truth, node, run = self._truth, self._node, self._node.run
        if self.required is not None:
            self._record_required(self.required)
        self._allow_own_loss()
        is_joining = run.complete_at < 0 or all(since == truth.now for since in run.live_since.values())
        has_met_someone = truth.now in run.live_since.values()
        for peer in peers if is_joining and has_met_someone else ():
            if peer.doubted:
                self._allow(peer.doubted - {node.member})
        has_company = any(member in node.paths.reachable for member in run.live_since)
        if not has_company and len(self.doubted & run.was_live) > 1:
            self.may_be_isolated_until = truth.now + truth.seconds(bounds.SPREAD)
            self._allow(self.doubted)
        is_resolved = all(self._is_accounted_for(member) for member in self.doubted)
        if is_resolved or truth.now > self.may_doubt_until:
            self.doubted = set()

    def prolong(self) -> None:
        """Start the allowance again, because the node's timers have stood still."""
        if self.doubted:
            self._allow(self.doubted)

    def _allow_own_loss(self) -> None:
        truth, node, run = self._truth, self._node, self._node.run

        def may_be_silent(member: Member) -> bool:
            if node.status_of(member) == "suspect" and member not in run.outages:
                return True  # it is accused of silence, and the node has yet to hear its refutation
            # Across a restart, a refused connection counts too.
            return member in run.outages and (run.outages[member].may_be_silence or member not in run.was_live)

        # Those of the last sample count once more, because their verdict came after it.
        unjudged = set(filter(may_be_silent, node.awaited))
        recent = unjudged | self._unjudged | set(filter(may_be_silent, self._remembered))
        self._remembered = set()
        self._unjudged = unjudged
        self._silent_at |= dict.fromkeys(recent, truth.now)
        lost = {member for member, at in self._silent_at.items() if truth.now - at <= truth.seconds(bounds.DOUBT)}
        began_at = min((run.outages[member].since for member in lost if member in run.outages), default=truth.now)
        survivors = [one for one, since in run.live_since.items() if since <= began_at and one not in run.outages]
        if recent and is_large(lost, len(lost.union(survivors)) + 1):
            self._allow(lost)

    def _allow(self, members: set[Member]) -> None:
        self.doubted = self.doubted | members
        self.may_doubt_until = self._truth.now + self._truth.seconds(bounds.DOUBT + bounds.LATE)

    def _is_accounted_for(self, member: Member) -> bool:
        run = self._node.run
        has_returned = member in run.live_since and member not in run.outages
        return has_returned or self._node.status_of(member) == "left"
