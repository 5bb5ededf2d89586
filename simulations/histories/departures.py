"""The promise to a handler that maintains a load balancer: its list is exactly the live members that match.

Every machine has such scripts and webhooks (`server_lists`). Their lists survive a stop, a crash, a leave, a reload
and a full queue, and none of these excuses a wrong one. Other rules compare the node's member list with the truth.

    departure/missing    The list has a server that is no live member with the handler's tags.
    departure/unjoined   The list lacks such a member.
    departure/namesakes  A script's list has two servers under one name.

A restarted node may first wait for the members that it does not list, because they may only be missing from its view.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.truth import Member, Truth
from shoal.simulations.histories.view import LIVE, Listed, Server, ServerList, View

HOLD_S = 3.0
"""How long the manual lets an agent hold a member event."""
CATCH_UP_S = 20.0
"""How long a handler may need to get what did not fit into its queue."""


class _Flaw(NamedTuple):
    rule: str
    text: str
    limit_s: float
    """How long it may last."""
    is_excused_until: float = 0.0


class Departures:
    """Compares the lists of each machine's handlers with its node's member list."""

    def __init__(self, truth: Truth, counts: Counter[str]) -> None:
        self._truth = truth
        self._counts = counts
        self._wrong_since: dict[Member, dict[_Flaw, float]] = {}
        self._seen: dict[tuple[Member, str], frozenset[Server]] = {}

    def forget_absent(self) -> None:
        """Stop the clocks of the nodes that are down or paused. Call it for every sample."""
        self._wrong_since = {member: self._wrong_since.get(member, {}) for member in self._truth.running}

    @property
    def is_waiting(self) -> bool:
        """Whether a node has a wrong list, and still has time to correct it."""
        flaws = (one for wrong_since in self._wrong_since.values() for one in wrong_since.items())
        return any(self._truth.now <= _deadline(flaw, since) for flaw, since in flaws)

    def check(self, member: Member, view: View) -> Breaches:
        """Yield what has been wrong for too long."""
        now = self._truth.now
        earlier = self._wrong_since.get(member, {})
        wrong_since = self._wrong_since[member] = {}
        for found in view.server_lists:
            self._count_departures(member, found)
            for flaw in self._find_flaws(member, found, view):
                since = wrong_since[flaw] = max(earlier.get(flaw, now), member.started_at)
                if now > _deadline(flaw, since):
                    yield flaw.rule, f"since {since:.1f} s, the list of {found.name} {flaw.text}"

    def _count_departures(self, member: Member, found: ServerList) -> None:
        departed = self._seen.get((member, found.name), frozenset()) - found.servers
        self._seen[member, found.name] = found.servers
        self._counts["departures from scripts" if found.is_script else "departures from webhooks"] += len(departed)

    def _find_flaws(self, member: Member, found: ServerList, view: View) -> Iterator[_Flaw]:
        limit_s = CATCH_UP_S if found.has_small_queue else HOLD_S
        live = [one for one in view.members.values() if one.status in LIVE]
        allowed = {_server_of(one) for one in live if found.accepts(one)}
        listed_names = {_server_of(one).name for one in view.members.values()}

        for server in sorted(found.servers):
            if _server_of(server) in allowed:
                continue
            flaw = _Flaw("departure/missing", f"still has {server.name} at {server.host}", limit_s)
            if server not in found.inherited or _server_of(server).name in listed_names:
                yield flaw
            elif not view.is_partial:
                yield flaw._replace(is_excused_until=member.started_at + self._wait_max_s())

        # Members can share a name, or a name and an address, and a list may then follow any one of them.
        rivals: defaultdict[Server, list[Listed]] = defaultdict(list)
        for one in live:
            rivals[_entry_of(one, found)].append(one)
        entries = Counter(_entry_of(server, found) for server in found.servers)
        for entry, members in rivals.items():
            if entry not in entries and all(map(found.accepts, members)):
                yield _Flaw("departure/unjoined", f"lacks {entry.name} at {members[0].host}", limit_s)
            elif entries[entry] > 1 and found.is_script:
                yield _Flaw("departure/namesakes", f"has {entry.name} twice", limit_s)

    def _wait_max_s(self) -> float:
        """Return for how long a restarted node may wait for a member without listing it."""
        timeouts = self._truth.timeouts
        timeouts_s = timeouts.longest_s + timeouts.link_timeout_s + timeouts.stop_grace_s
        return timeouts_s + self._truth.seconds(bounds.DOUBT)


def _deadline(flaw: _Flaw, since: float) -> float:
    return max(since, flaw.is_excused_until) + flaw.limit_s


def _server_of(one: Listed | Server) -> Server:
    return Server(one.name, one.host).without_suffix()


def _entry_of(one: Listed | Server, found: ServerList) -> Server:
    """Return what a list has one entry for. Scripts know one member under each name."""
    server = _server_of(one)
    return server._replace(host="") if found.is_script else server
