"""What a node knows of each peer, and therefore whether it may say that something does not exist.

A node cannot tell a dead peer from its own broken link, and it starts without the facts of any peer. Each peer is in
one `PeerState`, which only `TRANSITIONS` changes. The `View` follows from the states: it is complete if no peer is
*in doubt*, that is, AWAITED or SILENT.

Doubt about a silent peer is *settled* once this node has been in sync with the cluster for a suspicion timeout in which
nobody returned. The cluster is a majority of the peers that are not GONE, or any peer whose own view is complete.
"""

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from math import inf
from typing import Final

from shoal.protocol.swim.settings import Settings, suspicion_shortest_s
from shoal.protocol.ulid import MemberId

GIVE_UP_S: Final = 30.0
"""How long a starting node waits for a sync before it serves what it has."""
STRAGGLER_WAIT_S: Final = 5.0
"""How long it waits after that sync for the remaining peers, which may be starting too."""
ISOLATION_INTERVALS: Final = 30
"""Probe intervals of doubt without contact with the cluster that make a node isolated, even if some peers are live."""


class PeerState(Enum):
    """What this node knows of a peer. The values are stored."""

    LIVE = "live"
    """It is alive, and this node has its facts."""
    AWAITED = "awaited"
    """It is probably alive, but this node may lack its facts."""
    SILENT = "silent"
    """It does not respond, but the fault may be this node's."""
    GONE = "gone"
    """It has failed or left. An unknown peer is in this state too."""


class Input(Enum):
    """Something that this node has learned about a peer."""

    STARTED = auto()
    """This node has started."""
    JOINED = auto()
    """The peer is alive, and this node has its facts or is about to get them by gossip."""
    APPEARED = auto()
    """The peer is alive, but this node lost its facts in a restart or a reap."""
    SYNCED = auto()
    """The peer is alive, and a sync has delivered its facts."""
    ENDED = auto()
    """It left or was removed, or its failure was witnessed, announced or shown by a closed port."""
    LOST = auto()
    """It failed without a witness, or did not respond after this node started."""
    REPORTED = auto()
    """A starting node finds it accused, but the cluster may have no verdict on it."""
    SETTLED = auto()
    """The cluster does not hear from it either, or it is the only remaining peer."""


LIVE, AWAITED, SILENT, GONE = PeerState

TRANSITIONS: Final[Mapping[Input, Mapping[PeerState, PeerState]]] = {
    Input.STARTED: {LIVE: AWAITED},
    Input.JOINED: {SILENT: AWAITED, GONE: LIVE},
    Input.APPEARED: {SILENT: AWAITED, GONE: AWAITED},
    Input.SYNCED: {AWAITED: LIVE},
    Input.ENDED: {LIVE: GONE, AWAITED: GONE, SILENT: GONE},
    Input.LOST: {LIVE: SILENT, AWAITED: SILENT},
    Input.REPORTED: {AWAITED: SILENT, GONE: SILENT},
    Input.SETTLED: {SILENT: GONE},
}
"""A state that is not listed stays as it is."""


class FirstSync(Enum):
    """Whether this run has synced with any peer, and if not, what it expects."""

    JOINING = auto()
    """It expects a cluster, but does not know the members."""
    RESTARTED = auto()
    """It knows the members from its previous run."""
    DONE = auto()
    """It has synced, or is alone by design."""


class View(Enum):
    """How far this node can trust its member list and catalog."""

    WAITING = auto()
    """It has just started, and serves no cluster-wide reads yet."""
    UNJOINED = auto()
    """Its seeds have not responded in time. It knows only itself."""
    PARTIAL = auto()
    """Some peers are in doubt."""
    ISOLATED = auto()
    """Some peers are in doubt, and this node is probably cut off from them."""
    COMPLETE = auto()


class PeerTable:
    """The state of each peer. It has no more rows than the member list. Times are on the engine's clock."""

    def __init__(self, settings: Settings) -> None:
        self.first_sync = FirstSync.DONE
        self.needs_sync = False
        """Whether a sync can change the view. It is kept up to date because every ack reads it."""
        self.doubted_since = -inf
        """When the current doubt began."""
        self._settings = settings
        self._ids: dict[PeerState, set[MemberId]] = {LIVE: set(), AWAITED: set(), SILENT: set()}
        self._wait_until = -inf
        self._settle_at = inf
        """Finite while this node is in doubt, but in contact with the cluster."""

    # --- queries --------------------------------------------------------------------------------

    def state(self, id: MemberId) -> PeerState:
        """Return a peer's state."""
        return next((state for state, ids in self._ids.items() if id in ids), GONE)

    def ids(self, *states: PeerState) -> list[MemberId]:
        """Return the peers in the given states, which must not include GONE."""
        return sorted(id for state in states for id in self._ids[state])

    def is_doubted(self, id: MemberId) -> bool:
        """Return whether a peer is in doubt."""
        return id in self._ids[AWAITED] or id in self._ids[SILENT]

    @property
    def doubted_count(self) -> int:
        """The number of peers in doubt."""
        return len(self._ids[AWAITED]) + len(self._ids[SILENT])

    def view(self, now: float) -> View:
        """Return the view that follows from the states."""
        if now < self._wait_until:
            return View.WAITING
        if not self.doubted_count:
            return View.UNJOINED if self.first_sync is FirstSync.JOINING else View.COMPLETE
        has_lost_all = self.first_sync is FirstSync.DONE and not (self._ids[LIVE] or self._ids[AWAITED])
        is_cut_off = bool(self._ids[SILENT]) and self._settle_at == inf and now >= self._isolated_at
        return View.ISOLATED if has_lost_all or is_cut_off else View.PARTIAL

    def next_deadline(self, now: float) -> float:
        """Return when the view may change without an input."""
        return min(at for at in (self._wait_until, self._isolated_at, inf) if at > now)

    @property
    def _isolated_at(self) -> float:
        return self.doubted_since + ISOLATION_INTERVALS * self._settings.probe_interval_s

    # --- inputs ---------------------------------------------------------------------------------

    def start(self, now: float, stored: Mapping[MemberId, PeerState], first_sync: FirstSync) -> None:
        """Start over with the stored states. A node that joins or stays alone has none."""
        self._ids = {state: {id for id in stored if stored[id] is state} for state in self._ids}
        self.first_sync, self.doubted_since, self._settle_at = first_sync, now, inf
        self._wait_until = now + GIVE_UP_S
        self.apply(now, Input.STARTED, stored)

    def apply(self, now: float, input: Input, ids: Iterable[MemberId]) -> None:
        """Apply an input to some peers."""
        had_doubt = self.doubted_count > 0
        for id in ids:
            before = self.state(id)
            if (after := TRANSITIONS[input].get(before)) is not None:
                self._ids.get(before, set()).discard(id)
                self._ids.get(after, set()).add(id)
        if len(self._ids[SILENT]) == self.doubted_count == 1 and not self._ids[LIVE]:
            self.apply(now, Input.SETTLED, self.ids(SILENT))  # its failure is the likeliest explanation
        if self.doubted_count and not had_doubt:
            self.doubted_since, self._settle_at = now, inf
        if not self._ids[AWAITED] and self.first_sync is not FirstSync.JOINING:
            self._wait_until = -inf
        self.needs_sync = self.first_sync is not FirstSync.DONE or self.doubted_count > 0

    def handle_timeout(self, now: float, id: MemberId, *, is_witnessed: bool) -> None:
        """Handle a failure by silence. It is witnessed if another member responded during the suspicion.

        A witness is not enough while other peers are silent, because this node's link may have only just recovered.
        """
        self.apply(now, Input.ENDED if is_witnessed and not self._ids[SILENT] else Input.LOST, [id])
        if not is_witnessed:
            self._settle_at = inf

    def handle_synced(self, now: float, delivered: list[MemberId], *, is_peer_complete: bool) -> None:
        """Handle a sync that has delivered the facts of some awaited peers."""
        self.first_sync = FirstSync.DONE
        self._wait_until = min(self._wait_until, now + STRAGGLER_WAIT_S)
        self.apply(now, Input.SYNCED, delivered)
        settings, live_count = self._settings, len(self._ids[LIVE]) + 1
        if not (is_peer_complete or live_count > self.doubted_count):
            return
        if delivered or self._settle_at == inf:
            count = live_count + self.doubted_count
            self._settle_at = now + suspicion_shortest_s(settings.suspicion_alpha, count, settings.probe_interval_s)
        elif now >= self._settle_at:
            self.apply(now, Input.SETTLED, self.ids(SILENT))
