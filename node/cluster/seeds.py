"""Joining through seeds: all at once at the start, and again and again those that do not answer.

A seed is a name with any number of addresses. This node's address is among them if all nodes use one name. Joined means
that another node answered. A seed is settled once each of its addresses is a member's or was tried: so two halves that
began with different addresses find each other.

A refusal that would be repeated (wrong cluster, license ...) is final for that seed; for a used name and a reached
limit it is after 30 s. When every seed gave a final refusal and no member is known, the node ends.

A refusal in clear text (another key, another version) is never final, as anybody at the seed's address can forge it:
the seed is tried for ever, like a silent one. But a person at a terminal, who may have chosen the wrong key file,
should not wait: there the node ends at the third such refusal of every seed.
"""

import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Container, Sequence
from enum import Enum, auto

import trio

from shoal.node.cluster.attempt import Attempt, Dialler
from shoal.node.process.periodic import until_due_s
from shoal.node.transport.resolver import NoSuchName
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Finality, Refusal

RETRY_FIRST_S = 0.2
"""Nodes that start together find the seed not listening yet; it will listen in a moment."""
RETRY_LONGEST_S = 30.0
"""A seed that starts is found within this time."""
PASSING_REFUSALS_S = 30.0
"""How long a node tries again after a used name or a full cluster."""
CLEAR_REFUSALS_MAX = 3
"""Refusals in clear text of each seed after which an interactive start ends: within a second, by the first pauses."""
REASONS_SHOWN_MAX = 3
"""Refusals quoted in one sentence."""
WATCH_INTERVAL_S = 30.0
"""How often a joined node checks whether its seeds are still among its members (by DNS again)."""

_log = logging.getLogger("shoal.join")

Resolve = Callable[[str], Awaitable[list[Address]]]


class JoinRefused(Exception):
    """Every seed refused this node for good, and no member is known; the text is the reason."""


class Standing(Enum):
    """Which nodes are behind a seed, as far as is known."""

    UNKNOWN = auto()
    """There may be others: not resolved yet, not answered yet, or refused."""
    OTHERS = auto()
    """A member of this node's cluster."""
    ONLY_SELF = auto()
    """This node alone."""
    NOBODY = auto()
    """The name does not exist, or not yet."""


async def try_seed(seed: str, resolve: Resolve, dialler: Dialler) -> Attempt:
    """Resolve a seed, and join through its addresses until one answers; three times if it refuses in clear text."""
    pause_s = RETRY_FIRST_S
    for count in range(1, CLEAR_REFUSALS_MAX + 1):
        try:
            attempt = await dialler.try_name(seed, await resolve(seed))
        except InvalidRequest as error:
            return Attempt(reason=str(error))
        if attempt.refusal is None or attempt.refusal.finality > Finality.WATCHED or count == CLEAR_REFUSALS_MAX:
            break
        await trio.sleep(pause_s)
        pause_s *= 2
    return attempt


class Seeds:
    """Joins through the seeds at the start, and tries those again that are not among the members."""

    def __init__(
        self,
        resolve: Resolve,
        dialler: Dialler,
        live_addresses: Callable[[], Container[Address]],
        knows_members: Callable[[], bool],
    ) -> None:
        """Join through a dialler; `live_addresses` returns the addresses of the other live members."""
        self._resolve = resolve
        self._dialler = dialler
        self._live_addresses = live_addresses
        self._knows_members = knows_members
        self.answered = False
        """Whether another node has answered since the start."""
        self.on_first: Callable[[], None] = lambda: None
        """Called when the seeds turn out to lead to this node alone."""
        self.seeds: tuple[str, ...] = ()
        self.is_paused = False
        """Whether no seed is tried: a node that left returns only when it is asked to."""
        self._standing: dict[str, Standing] = {}
        self._refused: dict[str, Attempt] = {}
        """The last result of each seed, if that was a refusal."""
        self._final: set[str] = set()
        """Seeds whose refusal is final."""
        self._clear_counts: Counter[str] = Counter()
        """How often each seed has refused in clear text, for its key or version."""
        self._first_refused_at: dict[str, float] = {}
        self._changed = trio.Event()
        self._attempts = trio.CancelScope()
        """Around the attempts under way."""

    @property
    def joined(self) -> bool:
        """Whether this node has joined others: another member is on its list, or a seed has answered.

        The list is read directly, so that this is true as soon as the list shows it: the task that waits for a seed
        runs later.
        """
        return self.answered or self._knows_members()

    @property
    def is_first(self) -> bool:
        """Whether the seeds lead to this node alone, so that others join through it."""
        standings = {self._standing.get(seed, Standing.UNKNOWN) for seed in self.seeds}
        return Standing.ONLY_SELF in standings and standings <= {Standing.ONLY_SELF, Standing.NOBODY}

    @property
    def unjoined_reason(self) -> str:
        """Why this node has not joined through its seeds; empty if it has, or has none."""
        if not self.seeds or self.joined or self.is_first:
            return ""
        reasons = [attempt.reason for attempt in self._refused.values()]
        shown = reasons[:REASONS_SHOWN_MAX]
        if len(reasons) > len(shown):
            shown.append(f"and {len(reasons) - len(shown)} more refuse")
        silent = [seed for seed in self.seeds if seed not in self._refused]
        if silent:
            shown.append(f"none of {', '.join(silent)} has answered")
        return f"not joined yet: {'; '.join(shown)}"

    @property
    def alone_note(self) -> str:
        """That this node alone is behind its seeds; empty if it is not."""
        return f"only this node is behind {', '.join(self.seeds)}" if self.is_first and not self.joined else ""

    def replace(self, seeds: Sequence[str]) -> None:
        """Replace the seeds; the new ones are tried at once."""
        self.seeds = tuple(dict.fromkeys(seeds))
        self._standing.clear()
        self._forget_refusals()
        self._changed.set()
        self._changed = trio.Event()

    def pause(self) -> None:
        """Try no seed until `resume`, and cancel attempts under way, which would bring back a node that left."""
        self.is_paused, self.answered = True, False
        self._attempts.cancel()

    def resume(self) -> None:
        """Try the seeds again, including those that refused for good: this node knows no member now."""
        if self.is_paused:
            self.is_paused = False
            self._forget_refusals()

    def _forget_refusals(self) -> None:
        self._refused.clear()
        self._final.clear()
        self._clear_counts.clear()
        self._first_refused_at.clear()

    async def run(self, *, is_interactive: bool = False) -> None:
        """Join through the seeds until cancelled; `is_interactive` if a person waits for the result.

        Raises:
            JoinRefused: every seed refused for good, and no member is known.
        """
        pause_s = RETRY_FIRST_S
        while True:
            changed = self._changed
            if not self.seeds:
                await changed.wait()
                continue
            known = frozenset(self._final)
            all_well = await self._round() and changed is self._changed
            if self._is_refused_by_all(is_interactive=is_interactive):
                reasons = [self._refused[seed].reason for seed in self.seeds if seed in self._refused]
                raise JoinRefused("; ".join(dict.fromkeys(reasons)))
            for seed in self.seeds:
                if seed in self._final - known:
                    _log.error("refused for good: %s", self._refused[seed].reason)
            wait_s = until_due_s(WATCH_INTERVAL_S) if all_well else min(pause_s, self._until_final_s())
            pause_s = RETRY_FIRST_S if all_well else min(RETRY_LONGEST_S, pause_s * 2)
            with trio.move_on_after(wait_s):
                await changed.wait()  # set already where the seeds were replaced during the round
                pause_s = RETRY_FIRST_S

    def _is_refused_by_all(self, *, is_interactive: bool) -> bool:
        """Return whether all seeds but this node itself refused for good, and no member is known."""
        others = [seed for seed in self.seeds if self._standing.get(seed) is not Standing.ONLY_SELF]
        ended = set(self._final)
        if is_interactive:
            ended |= {seed for seed in self._refused if self._clear_counts[seed] >= CLEAR_REFUSALS_MAX}
        return bool(others) and ended.issuperset(others) and not self.is_paused and not self._knows_members()

    def _until_final_s(self) -> float:
        """Return the seconds until the next temporary refusal becomes final: the next attempt is made then."""
        now = trio.current_time()
        ends = (at + PASSING_REFUSALS_S - now for seed, at in self._first_refused_at.items() if seed not in self._final)
        return min((left_s for left_s in ends if left_s > 0), default=RETRY_LONGEST_S)

    async def _round(self) -> bool:
        """Try each seed that is not settled; return whether all are."""
        results: dict[str, bool] = {}

        async def settle(seed: str) -> None:
            results[seed] = await self._settle(seed)

        with trio.CancelScope() as self._attempts:
            async with trio.open_nursery() as nursery:
                for seed in self.seeds:
                    if seed not in self._final:
                        nursery.start_soon(settle, seed)
        return all(results.values())

    async def _settle(self, seed: str) -> bool:
        """Resolve a seed, and try those of its addresses that are no member's; return whether none is left."""
        if self.is_paused:
            return True
        try:
            addresses = await self._resolve(seed)
        except InvalidRequest as error:
            self._set_standing(seed, Standing.NOBODY if isinstance(error, NoSuchName) else Standing.UNKNOWN)
            _warn(seed, str(error))
            return False
        members = self._live_addresses()
        strangers = [address for address in addresses if address not in members]
        has_member = len(strangers) < len(addresses)
        if has_member:
            self._set_standing(seed, Standing.OTHERS)
            strangers = self._dialler.not_tried_for(WATCH_INTERVAL_S, strangers)
            if not strangers:
                return True
        attempt = await self._dialler.try_name(seed, strangers)
        if seed not in self.seeds:  # the seeds were replaced meanwhile
            return True
        if not has_member and not self._judge(seed, attempt):
            return False
        return not self._dialler.not_tried_for(WATCH_INTERVAL_S, strangers)

    def _judge(self, seed: str, attempt: Attempt) -> bool:
        """Note the result of a seed; return whether it need not be tried again soon."""
        if attempt.refusal is None:
            self._refused.pop(seed, None)
            self._first_refused_at.pop(seed, None)
        else:
            self._refused[seed] = attempt
        if attempt.joined:
            self.answered = True
            self._set_standing(seed, Standing.OTHERS)
            self._clear_counts.pop(seed, None)
            return True
        if attempt.is_self:
            self._set_standing(seed, Standing.ONLY_SELF)
            return False  # others may be about to start: DNS is asked again, less and less often
        self._set_standing(seed, Standing.UNKNOWN)
        if attempt.refusal is Refusal.LEFT and self._knows_members():  # this node need not join through it
            return True
        if attempt.refusal is not None and self._is_final(seed, attempt.refusal):
            self._final.add(seed)
            return True
        _warn(seed, attempt.reason)
        return False

    def _set_standing(self, seed: str, standing: Standing) -> None:
        """Note which nodes are behind a seed, and log when it turns out to be this one alone."""
        if standing is Standing.ONLY_SELF and self._standing.get(seed) is not standing:
            _log.info("only this node is behind %s: others join through it", seed)
        self._standing[seed] = standing
        if self.is_first:
            self.on_first()

    def _is_final(self, seed: str, refusal: Refusal) -> bool:
        match refusal.finality:
            case Finality.NEVER:
                return False
            case Finality.WATCHED:
                self._clear_counts[seed] += 1
                return False
            case Finality.LASTING if self._knows_members():
                self._first_refused_at.pop(seed, None)
                return False
            case Finality.LASTING:
                first = self._first_refused_at.setdefault(seed, trio.current_time())
                return trio.current_time() - first >= PASSING_REFUSALS_S
            case Finality.AT_ONCE:
                return True


def _warn(seed: str, reason: str) -> None:
    _log.warning("not joined through %s yet: %s", seed, reason)
