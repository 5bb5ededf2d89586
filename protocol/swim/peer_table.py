"""What a node knows of each peer, and therefore whether it may say that something does not exist.

An error in place of an empty result lets a load balancer keep its routes through a restart or a brief partition. That
needs no agreement with other nodes. The `View` is complete unless one of these holds:

    a peer is AWAITED           until this node has its facts, or the peer fails
    a large loss is doubted     until `DOUBT_INTERVALS` have passed, or the lost peers have returned
    the node is cut off         until it hears from a member; the loss is then doubted as above
    it is new, and not joined   until it joins, or starts the cluster itself
    it left in its last run     until it is back, or `DOUBT_INTERVALS` have passed

A *loss* is the peers that fail by silence while their suspicions overlap. It is large if it takes more than half of the
members, and at least two. Each peer is in one `PeerState`, which only `TRANSITIONS` changes.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from enum import Enum, auto
from itertools import islice
from math import inf
from typing import Final

import msgspec

from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId

SEED_WAIT_S: Final = 8.0
"""How long a new node holds reads for its seeds to respond, before it serves its own services."""
GIVE_UP_S: Final = 30.0
"""How long a starting node that knows of members holds reads for its first sync."""
LOAD_WAIT_S_MAX: Final = 120.0
"""How long it holds them if that sync is still delivering a large catalog."""
STRAGGLER_WAIT_S: Final = 5.0
"""How long it holds them after that sync for the remaining peers, which may be starting too."""
UPLINK_WAIT_S: Final = 1.0
"""How long it holds them for a first response from the members of other datacenters."""
RETURN_WAIT_S: Final = 1.5
"""How long a lookup without a result waits for the facts of a peer that has just returned. DNS clients retry at 2 s."""
DOUBT_INTERVALS: Final = 45
"""Probe intervals for which a large loss is doubted: enough for a switch to fail over, or for a rack to reboot."""
CHANGED_MAX: Final = 4_096
"""Changes that `changed_since` can report. A reader that is further behind reads every peer again."""
LARGE_LOSS_MIN: Final = 2
"""If a single peer goes silent, its own failure is the likeliest explanation."""


class PeerState(Enum):
    """What this node knows of a peer. The values of LIVE, SILENT and GONE are stored."""

    LIVE = "live"
    """It is alive, and this node has its facts."""
    ARRIVING = "arriving"
    """It has just joined or rebooted, and the relay tree is still delivering its facts, as for any registration."""
    AWAITED = "awaited"
    """It has not failed, and this node may lack its facts."""
    SILENT = "silent"
    """It has failed as part of the current loss."""
    GONE = "gone"
    """It has failed or left. An unknown peer is in this state too."""


class Input(Enum):
    """Something that this node has learned about a peer."""

    JOINED = auto()
    """It is alive, and this node has its facts or is about to get them through the relay tree."""
    APPEARED = auto()
    """It is alive, but this node has missed its facts, or lost them in a restart or a reap."""
    SYNCED = auto()
    """This node has its facts."""
    LOST = auto()
    """It failed by silence."""
    REPORTED = auto()
    """It has failed, but the peer that this node first synced with doubts that."""
    ENDED = auto()
    """It left, its port is closed, its announced stop is over, or the loss is no longer doubted."""


LIVE, ARRIVING, AWAITED, SILENT, GONE = PeerState
PRESENT: Final = (LIVE, ARRIVING, AWAITED)

TRANSITIONS: Final[Mapping[Input, Mapping[PeerState, PeerState]]] = {
    Input.JOINED: {SILENT: AWAITED, GONE: ARRIVING},
    Input.APPEARED: dict.fromkeys((LIVE, ARRIVING, SILENT, GONE), AWAITED),
    Input.SYNCED: {ARRIVING: LIVE, AWAITED: LIVE},
    Input.LOST: dict.fromkeys(PRESENT, SILENT),
    Input.REPORTED: {GONE: SILENT},
    Input.ENDED: dict.fromkeys((*PRESENT, SILENT), GONE),
}
"""A state that is not listed stays as it is."""


class FirstSync(Enum):
    """Whether this run still expects its first sync."""

    JOINING = auto()
    """It expects a cluster, but does not know the members."""
    RESTARTED = auto()
    """It awaits members of its previous run."""
    DONE = auto()
    """It has synced, or has nobody to sync with."""


class View(Enum):
    """How far this node can trust its member list and catalog."""

    WAITING = auto()
    """It has just started, and serves no cluster-wide reads yet."""
    UNJOINED = auto()
    """It has not found its cluster in time. It knows only itself, or other nodes in that position."""
    PARTIAL = auto()
    """It awaits a peer's facts, or doubts a large loss."""
    ISOLATED = auto()
    """It has lost all of two or more peers to silence."""
    COMPLETE = auto()


class _Loss(msgspec.Struct):
    """The current loss, whose peers are SILENT until they return."""

    size: int = 0
    """How many peers have failed, including those that have returned or ended since."""
    seen_alive: set[MemberId] = msgspec.field(default_factory=set)
    """The SILENT peers that this run has seen alive. Only those can isolate the node."""
    doubted_since: float | None = None
    """None unless the loss is large."""
    cut_off_at: float | None = None
    """Set while no member responds."""
    since_return: int | None = None
    """How many peers have failed since one last returned, if any has. They may be a large loss of their own."""
    is_inherited: bool = False
    """Whether the doubt is only a peer's. It is neither stored nor passed on, or restarts could renew it forever."""


class PeerTable:
    """The state of each peer. It has no more rows than the address book. Times are on the engine's clock."""

    def __init__(self, settings: Settings) -> None:
        self.first_sync = FirstSync.DONE
        self.is_provisional = False
        """Whether the peers may all be new nodes that the real cluster rejects. A sync does not settle that."""
        self.awaits_witness = False
        """Whether a sync can show that a remembered member was removed."""
        self.needs_sync = False
        """Whether a sync can change a state. It is kept up to date because every ack reads it."""
        self.is_last_departure_explained = False
        """Whether the peer that was present last is known to have ended, rather than gone silent."""
        self.progress_at = -inf
        """When this node started, or a sync last brought it a new member or fact."""
        self.doubt_s = DOUBT_INTERVALS * settings.probe_interval_s
        self._ids: dict[PeerState, set[MemberId]] = {state: set() for state in (*PRESENT, SILENT)}
        self.generation = 0
        """Grows whenever a peer changes its state."""
        self._changed: deque[MemberId] = deque(maxlen=CHANGED_MAX)
        """The peer that each of the latest generations changed."""
        self._awaited_at: dict[MemberId, float] = {}
        """When each AWAITED peer entered that state, the earliest first."""
        self._suspects: set[MemberId] = set()
        """The present peers that are under suspicion."""
        self.suspicion_generation = 0
        """Grows whenever a present peer comes under suspicion, or is cleared of it."""
        self._newcomers: set[MemberId] = set()
        """The peers that have appeared since this node last had no peer suspected, awaited or SILENT."""
        self._loss = _Loss()
        self._started_at = -inf
        self._wait_until = -inf
        self._released_until = -inf
        """When reads would have been released, had `stop_waiting` not done so early."""
        self._join_until = inf

    # --- queries --------------------------------------------------------------------------------

    def state(self, id: MemberId) -> PeerState:
        """Return a peer's state."""
        for state, ids in self._ids.items():
            if id in ids:
                return state
        return GONE

    def changed_since(self, generation: int) -> list[MemberId] | None:
        """Return the peers whose state has changed after a generation; None if it is too long ago."""
        count = self.generation - generation
        return None if count > len(self._changed) else list(islice(reversed(self._changed), count))

    def ids(self, *states: PeerState) -> list[MemberId]:
        """Return the peers in the given states, which must not include GONE."""
        return sorted(id for state in states for id in self._ids[state])

    def count(self, *states: PeerState) -> int:
        """Return the number of peers in the given states, which must not include GONE."""
        return sum(len(self._ids[state]) for state in states)

    @property
    def knows_cluster(self) -> bool:
        """False while this node is joining, or is provisional."""
        return self.first_sync is not FirstSync.JOINING and not self.is_provisional

    @property
    def doubts_loss(self) -> bool:
        """Whether a large loss is in doubt."""
        return self._loss.doubted_since is not None

    @property
    def has_majority(self) -> bool:
        """Whether this node and its unsuspected peers are more than half of the members, counting the current loss."""
        responsive = 1 + self.count(*PRESENT) - len(self._suspects)
        return 2 * responsive > 1 + self.count(*PRESENT, SILENT)

    @property
    def is_cut_off(self) -> bool:
        """Whether no member responds. The view is ISOLATED only once the slow verdicts on all of them are in."""
        return self._loss.cut_off_at is not None

    @property
    def has_suspects(self) -> bool:
        """Whether a peer is going silent for no known reason."""
        return bool(self._suspects)

    @property
    def seen_alive_count(self) -> int:
        """The number of peers that are present, or that this run has seen going silent in the current loss."""
        return len(self._loss.seen_alive) + self.count(*PRESENT)

    @property
    def doubts_own_loss(self) -> bool:
        """Whether a large loss that this node has found for itself is in doubt."""
        return self.doubts_loss and not self._loss.is_inherited

    @property
    def doubt_to_store(self) -> float | None:
        """When the doubt began that the next run should continue. That of a node that is cut off has yet to begin."""
        return self._loss.doubted_since if self.doubts_own_loss and not self.is_cut_off else None

    def state_to_store(self, id: MemberId) -> PeerState:
        """Return the state with which the next run should begin."""
        state = self.state(id)
        if state is SILENT and not self.doubts_own_loss:
            return GONE
        return LIVE if state in PRESENT else state

    @property
    def doubted_states(self) -> tuple[PeerState, ...]:
        """The states whose peers keep the view from being complete."""
        return (AWAITED, SILENT) if self.doubts_loss else (AWAITED,)

    def doubted(self) -> list[MemberId]:
        """Return the peers in doubt."""
        return self.ids(*self.doubted_states)

    def missed_states(self, view: View) -> tuple[PeerState, ...]:
        """Return the states of the peers whose datacenters a view cannot be trusted for."""
        # An isolated node hears nothing from the peers that still await their verdict, either.
        return (*PRESENT, SILENT) if view is View.ISOLATED else self.doubted_states

    @property
    def doubted_count(self) -> int:
        """The number of peers in doubt."""
        return self.count(*self.doubted_states)

    @property
    def awaited_since(self) -> float:
        """When the longest current wait for a peer's facts began."""
        return next(iter(self._awaited_at.values()), inf)

    def lookup_wait_s(self, now: float) -> float:
        """Return for how much longer a lookup may wait for a peer's facts, rather than fail."""
        latest_at = next(reversed(self._awaited_at.values()), -inf)
        return max(0.0, latest_at + RETURN_WAIT_S - now)

    def is_suspected(self, id: MemberId) -> bool:
        """Return whether a peer is going silent for no known reason."""
        return id in self._suspects

    def is_doubted(self, id: MemberId) -> bool:
        """Return whether a peer is in doubt."""
        return any(id in self._ids[state] for state in self.doubted_states)

    def view(self, now: float) -> View:
        """Return the view that follows from the states. Call `advance` first."""
        if now < self._wait_until:
            return View.WAITING
        # Without responses the detector slows down, so in a large cluster the last verdict can be minutes away.
        has_lost_all = not self.count(*PRESENT) or now >= self.believe_at
        if self._loss.cut_off_at is not None and has_lost_all:
            return View.ISOLATED
        if self.doubted_count:
            return View.PARTIAL
        is_unjoined = self.first_sync is FirstSync.JOINING or self.is_provisional
        return View.UNJOINED if is_unjoined else View.COMPLETE

    def next_deadline(self, now: float) -> float:
        """Return when the view may change without an input."""
        waits = (self._wait_until, self._uplink_due_at, self._released_until)
        deadlines = (*waits, self._join_until, self.believe_at, inf)
        return min(at for at in deadlines if at > now)

    @property
    def _uplink_due_at(self) -> float:
        return min(self._wait_until, self._started_at + UPLINK_WAIT_S)

    def is_uplink_overdue(self, now: float) -> bool:
        """Return whether reads are still held, although other datacenters have had the time to respond."""
        return self._uplink_due_at <= now < self._wait_until

    @property
    def believe_at(self) -> float:
        """When the doubt of a large loss ends, unless this node is cut off. It is infinite if there is none."""
        since = self._loss.doubted_since
        return inf if since is None else since + self.doubt_s

    # --- starting -------------------------------------------------------------------------------

    def start(
        self,
        now: float,
        stored: Mapping[MemberId, PeerState],
        first_sync: FirstSync,
        doubted_since: float | None = None,
    ) -> None:
        """Start over with the stored states and `doubt_to_store`. A node that joins or stays alone has neither."""
        for ids in (*self._ids.values(), self._suspects):
            ids.clear()
        self._awaited_at.clear()
        self.generation += 1
        self._changed.clear()
        self.first_sync = first_sync
        self._started_at = now
        self.progress_at = now
        self._released_until = -inf
        self._wait_until = now + (SEED_WAIT_S if first_sync is FirstSync.JOINING else GIVE_UP_S)
        self._join_until = inf
        self._loss = _Loss()
        self.apply(now, Input.APPEARED, (id for id, state in stored.items() if state is not GONE))
        self._newcomers.clear()
        self.apply(now, Input.LOST, (id for id, state in stored.items() if state is SILENT))
        if self._ids[SILENT]:  # it stopped during a doubt
            self._loss.doubted_since = now if doubted_since is None else min(now, doubted_since)

    def wait_for_load(self, now: float, until: float) -> None:
        """Keep holding reads, if they are still held, because facts are arriving in bulk or from an awaited peer."""
        if now < self._wait_until:
            self._wait_until = max(self._wait_until, min(until, self._started_at + LOAD_WAIT_S_MAX))

    def stop_waiting(self) -> None:
        """Stop holding reads. The view stays partial while a peer is awaited."""
        self._released_until = self._wait_until
        self._wait_until = -inf

    def is_released_early(self, now: float) -> bool:
        """Return whether reads would still be held for an awaited peer, had `stop_waiting` not been called."""
        return now < self._released_until and bool(self._ids[AWAITED])

    def stop_joining_at(self, at: float) -> None:
        """Set a time after which a node that has found no cluster is a cluster of one."""
        self._join_until = min(self._join_until, at)

    # --- inputs ---------------------------------------------------------------------------------

    def apply(self, now: float, input: Input, ids: Iterable[MemberId]) -> None:
        """Apply an input to some peers."""
        for id in ids:
            before = self.state(id)
            after = TRANSITIONS[input].get(before)
            if after is not None:
                self._move(now, id, before, after)
            if after in PRESENT:
                self.handle_contact(now)

    def _move(self, now: float, id: MemberId, before: PeerState, after: PeerState) -> None:
        self.generation += 1
        self._changed.append(id)
        self._ids.get(before, set()).discard(id)
        self._ids.get(after, set()).add(id)
        self._awaited_at.pop(id, None)
        if after is AWAITED:
            self._awaited_at[id] = now
        if before in PRESENT and after not in PRESENT:
            self._suspects.discard(id)
            self.is_last_departure_explained = after is GONE
        if before is GONE and after in PRESENT:
            self._newcomers.add(id)
        elif after is GONE:
            self._newcomers.discard(id)
        loss = self._loss
        if after is SILENT:
            loss.size += 1
            if loss.since_return is not None:
                loss.since_return += 1
        if before is SILENT:
            loss.seen_alive.discard(id)
            if after in PRESENT:
                loss.since_return = 0

    def set_suspected(self, id: MemberId, *, is_suspected: bool) -> None:
        """Record whether a peer is under suspicion, and so may be part of a loss that is still being detected."""
        was_suspected = id in self._suspects
        if is_suspected and self.state(id) in PRESENT:
            self._suspects.add(id)
        else:
            self._suspects.discard(id)
        if was_suspected != (id in self._suspects):
            self.suspicion_generation += 1

    def handle_silence(self, now: float, ids: list[MemberId]) -> None:
        """Handle remembered peers that have not responded since the start."""
        self.apply(now, Input.LOST, ids)
        if ids:
            self._doubt_if_large(now, unresponsive=len(self._suspects))

    def handle_timeout(self, now: float, id: MemberId, *, hears_nobody: bool) -> None:
        """Handle the detector's verdict on a peer that went silent.

        Verdicts come one at a time, so the suspects count as lost too, and so does every peer if none responds.
        """
        if self.state(id) not in PRESENT:
            return
        self.apply(now, Input.LOST, [id])
        loss = self._loss
        loss.seen_alive.add(id)
        present = self.count(*PRESENT)
        unresponsive = present if hears_nobody else len(self._suspects)
        self._doubt_if_large(now, unresponsive)
        if unresponsive == present and self._may_be_isolated and loss.cut_off_at is None:
            loss.cut_off_at = now
            loss.is_inherited = False

    def _doubt_if_large(self, now: float, unresponsive: int) -> None:
        loss = self._loss
        failed = loss.since_return if self.doubts_loss else self.count(SILENT)
        if failed is None:  # this verdict belongs to the loss that is being doubted
            return
        lost = failed + unresponsive
        members = self.count(*PRESENT) + failed + 1
        # Replacements may join before the verdicts are in. They must not make the loss look small.
        lost_newcomers = len(self._newcomers & self._suspects) + len(self._newcomers & self._ids[SILENT])
        if _is_large(lost, members) or _is_large(lost - lost_newcomers, members - len(self._newcomers)):
            loss.doubted_since = now
            loss.since_return = None
            loss.is_inherited = False

    @property
    def _may_be_isolated(self) -> bool:
        return self.seen_alive_count >= LARGE_LOSS_MIN

    def share_doubt(self, now: float, failed: list[MemberId]) -> None:
        """Doubt the failures that this node has learned from a peer that doubts a large loss."""
        self.apply(now, Input.REPORTED, failed)
        if not self.doubts_loss:
            self._loss.doubted_since = now
            self._loss.is_inherited = True

    def handle_contact(self, at: float) -> None:
        """Record that a member was heard from at some time. A node that was cut off starts counting its doubt then."""
        if self._loss.cut_off_at is not None and at > self._loss.cut_off_at:
            self._end_isolation(at)

    def _end_isolation(self, at: float) -> None:
        self._loss.cut_off_at = None
        self._loss.doubted_since = at
        self._loss.seen_alive.clear()

    def handle_synced(self, now: float, delivered: list[MemberId]) -> None:
        """Handle a sync, after which this node has the facts of some peers."""
        self.first_sync = FirstSync.DONE
        self._wait_until = min(self._wait_until, now + STRAGGLER_WAIT_S)
        self.apply(now, Input.SYNCED, delivered)
        self.handle_contact(now)

    def advance(self, now: float) -> list[MemberId]:
        """Draw the conclusions from the inputs and the time. Return the peers whose failure is now believed."""
        is_awaiting = bool(self._ids[AWAITED])
        if is_awaiting:  # it has found its cluster, even if that fails before the sync
            self.stop_joining_at(now)
        has_nobody_to_sync_with = self.first_sync is FirstSync.RESTARTED or now >= self._join_until
        if has_nobody_to_sync_with and not is_awaiting:
            self.first_sync = FirstSync.DONE

        is_synced = self.first_sync is FirstSync.DONE and not is_awaiting
        has_seed_responded = self.first_sync is FirstSync.JOINING and is_awaiting
        if is_synced and not self.is_provisional:
            self._wait_until = -inf
            self._released_until = -inf
        elif has_seed_responded and now < self._wait_until:  # a large catalog takes a while, so extend the wait
            self._wait_until = max(self._wait_until, self._started_at + GIVE_UP_S)

        if self._ids[SILENT] and not self.doubts_loss:  # the loss grows with each suspect, also between verdicts
            self._doubt_if_large(now, unresponsive=len(self._suspects))

        was_cut_off = self._loss.cut_off_at is not None
        if was_cut_off and not self._may_be_isolated:  # its peers were forced to leave
            self._end_isolation(now)
        believed = []
        if self._is_loss_over(now):
            believed = self.ids(SILENT)
            self.apply(now, Input.ENDED, believed)
            self._loss = _Loss()

        has_undecided_peers = self._suspects or self.count(AWAITED, SILENT)
        if not has_undecided_peers:
            self._newcomers.clear()
        lacks_facts = self.first_sync is not FirstSync.DONE or bool(self.count(ARRIVING) or self.doubted_count)
        self.needs_sync = lacks_facts or self.awaits_witness
        return believed

    def _is_loss_over(self, now: float) -> bool:
        loss = self._loss
        if not self._ids[SILENT]:
            return True
        if loss.cut_off_at is not None:
            return False
        if now >= self.believe_at:
            return True
        may_grow = bool(self._suspects)
        is_large = self.doubts_loss and loss.size >= LARGE_LOSS_MIN
        return not (may_grow or is_large)


def _is_large(lost: int, members: int) -> bool:
    return lost >= LARGE_LOSS_MIN and 2 * lost > members
