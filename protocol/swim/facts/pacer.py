"""Keeps this node's facts within the rate that every receiver accepts, and spends that allowance on what matters.

A change is published at once while the allowance lasts, which is for tens of thousands of facts. After that it waits,
unsigned, so that syncs cannot spread it either and a newer value of its key replaces it. The backlog goes out in
*rounds*. A round is everything that was waiting when it began, with the deletions last, so a replacement is always
listed before the instance that it replaces is gone.

The output of checks can change without end. It has a lower rate of its own and no burst to speak of, so that no change
queues behind it on a link, and it never uses the second half of the allowance.
"""

from collections import OrderedDict
from enum import Enum, auto
from typing import NamedTuple

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.facts.publisher import FactPublisher, Growth
from shoal.protocol.swim.timers import Timer

OUTPUTS_PER_INTERVAL = 32
"""Changes of output per probe interval, and in a burst: half of what a receiver accepts."""
CHANGES_PAUSE = 0.05
OUTPUTS_PAUSE = 0.25
"""Probe intervals between two batches of waiting changes, and of outputs. The facts of a batch share datagrams."""
PUBLISHED_AT_ONCE = 128
"""About 20 ms of work."""
OVERDRAFT_MAX = 512
"""How far facts that cannot wait may overdraw the allowance. It is a quarter of the margin to the receivers' limit."""


class Priority(Enum):
    """How long a fact may wait."""

    IMMEDIATE = auto()
    """Not at all. It is for the few facts that describe the node itself, and for callers that heed `is_overdrawn`."""
    CHANGE = auto()
    """Only if the allowance is spent. It keeps its order among other changes."""
    OUTPUT = auto()
    """For as long as anything else waits. It must replace a value that differs only in the output of a check."""


class _Write(NamedTuple):
    value: bytes | None
    metadata: bytes
    since: float
    """When the key began to wait."""


class FactPacer:
    """The facts that wait to be published. The quota of live facts limits each of its queues."""

    def __init__(self, context: Context, facts: FactPublisher) -> None:
        self._context = context
        self._facts = facts
        self._round: OrderedDict[bytes, _Write] = OrderedDict()
        self._next_round: dict[bytes, _Write] = {}
        self._outputs: OrderedDict[bytes, _Write] = OrderedDict()
        self._growths: dict[bytes, Growth] = {}
        """By key, how much more of the quota the last waiting change needs than the published value."""
        self._growth = Growth()
        """Their sum."""
        self._output_budget = Budget(context.settings.probe_interval_s / OUTPUTS_PER_INTERVAL, OUTPUTS_PER_INTERVAL)

    def change_delay_s(self, now: float) -> float:
        """Return how long the oldest change has waited."""
        writes = (*self._round.values(), *self._next_round.values())
        return now - min((write.since for write in writes), default=now)

    def output_delay_s(self, now: float) -> float:
        """Return how long the oldest output has waited."""
        return now - next((write.since for write in self._outputs.values()), now)

    @property
    def usage(self) -> float:
        """The share of this node's quota that its facts will use once everything is published."""
        return self._facts.usage(self._growth)

    def is_overdrawn(self, now: float) -> bool:
        """Return whether callers must stop publishing facts with `Priority.IMMEDIATE` for a while."""
        return self._facts.allowance.available(now) <= -OVERDRAFT_MAX

    def has_value(self, key: bytes) -> bool:
        """Return whether a key will have a value once everything is published."""
        latest = self._last_change(key) or self._context.membership.facts.get(self._context.own_id, key)
        return latest is not None and bool(latest.value)

    def _last_change(self, key: bytes) -> _Write | None:
        return self._next_round.get(key) or self._round.get(key)

    @property
    def _has_backlog(self) -> bool:
        return bool(self._round or self._next_round)

    def put(
        self, now: float, unix_ms: int, key: bytes, value: bytes | None, metadata: bytes, priority: Priority
    ) -> None:
        """Publish a value, or delete the key if `value` is None, now or when the allowance permits.

        Raises:
            InvalidRequest: the key or value is empty or exceeds a limit. Nothing is changed.
        """
        write = _Write(value, metadata, now)
        if priority is Priority.OUTPUT and self.has_value(key):
            self._put_output(now, unix_ms, key, write)
            return
        has_allowance = not self._has_backlog and self._facts.allowance.available(now) > 0
        if has_allowance or priority is Priority.IMMEDIATE:
            self._facts.put(now, unix_ms, key, value, metadata)
            self._cancel_changes(key)
        else:
            self._defer_change(now, unix_ms, key, write)
        self._outputs.pop(key, None)

    def _cancel_changes(self, key: bytes) -> None:
        if self._has_backlog:
            self._round.pop(key, None)
            self._next_round.pop(key, None)
            self._set_growth(key, Growth())

    def _put_output(self, now: float, unix_ms: int, key: bytes, write: _Write) -> None:
        if not self._outputs and self._take_for_output(now):
            self._facts.put(now, unix_ms, key, write.value, write.metadata)
            return
        self._facts.require_quota(self._facts.measure(unix_ms, key, write.value, write.metadata))
        # If a change of the same check is waiting, that takes the new output along.
        queue = next((queue for queue in (self._next_round, self._round) if key in queue), self._outputs)
        queue[key] = write._replace(since=queue.get(key, write).since)
        self._schedule(now)

    def _take_for_output(self, now: float) -> bool:
        allowance = self._facts.allowance
        is_spare = not self._has_backlog and 2 * allowance.available(now) > allowance.burst
        return is_spare and self._output_budget.take(now)

    def _defer_change(self, now: float, unix_ms: int, key: bytes, write: _Write) -> None:
        growth = self._facts.measure(unix_ms, key, write.value, write.metadata)
        if write.value is not None:
            self._facts.require_quota(self._total_with(key, growth))
        is_unpublished = write.value is None and not growth.facts and key not in self._round
        if is_unpublished:
            self._next_round.pop(key, None)
            self._set_growth(key, Growth())
            return
        self._next_round[key] = write._replace(since=self._next_round.get(key, write).since)
        self._set_growth(key, growth)
        self._schedule(now)

    def _total_with(self, key: bytes, growth: Growth) -> Growth:
        before = self._growths.get(key, Growth())
        return Growth(self._growth.facts - before.facts + growth.facts, self._growth.size - before.size + growth.size)

    def _set_growth(self, key: bytes, growth: Growth) -> None:
        self._growth = self._total_with(key, growth)
        if growth == Growth():
            self._growths.pop(key, None)
        else:
            self._growths[key] = growth

    def _schedule(self, now: float) -> None:
        if not self._has_backlog and not self._outputs:
            return
        timers = self._context.timers
        pause = CHANGES_PAUSE if self._has_backlog else OUTPUTS_PAUSE
        at = now + pause * self._context.settings.probe_interval_s
        deadline = timers.deadline(Timer.FACT_PACE)
        if deadline is None or at < deadline:
            timers.arm(at, Timer.FACT_PACE)

    def handle_timer(self, now: float) -> None:
        """Publish as many waiting facts as the allowance permits."""
        for _ in range(PUBLISHED_AT_ONCE):
            if self._has_backlog and self._facts.allowance.available(now) > 0:
                self._publish_change(now)
            elif self._outputs and self._take_for_output(now):
                key, write = self._outputs.popitem(last=False)
                self._facts.write(now, 0, key, write.value, write.metadata)
            else:
                break
        self._schedule(now)

    def flush(self, now: float) -> None:
        """Publish waiting changes as far as the overdraft permits, because this node is about to stop."""
        while self._has_backlog and not self.is_overdrawn(now):
            self._publish_change(now)

    def _publish_change(self, now: float) -> None:
        if not self._round:
            self._round = OrderedDict(sorted(self._next_round.items(), key=lambda item: item[1].value is None))
            self._next_round = {}
        key, write = self._round.popitem(last=False)
        self._facts.write(now, 0, key, write.value, write.metadata)
        later = self._next_round.get(key)
        self._set_growth(key, Growth() if later is None else self._facts.measure(0, key, later.value, later.metadata))
