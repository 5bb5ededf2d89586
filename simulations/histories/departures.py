"""The promise to a handler that maintains a load balancer: a name and address that got a join get a departure.

Every machine has such a script. It adds a server on `member-join`, removes it on `member-leave` or `member-failed`, and
keeps its list while the agent restarts.

    departure/missing    The list has a server that the node does not list as live.
    departure/unjoined   The list lacks a name that the node lists as alive.

A restarted node may first wait for the members that it remembers. It cannot know what the script heard if it has left,
or if its disk has failed or was replaced or restored. The script then starts with an empty list, as the manual advises.
"""

from collections import Counter
from collections.abc import Iterable
from math import inf
from typing import NamedTuple

from shoal.simulations.histories import bounds
from shoal.simulations.histories.answers import Breaches
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member, Truth
from shoal.simulations.histories.view import LIVE, Heard, View

HOLD_S = 3.0
"""How long the manual lets an agent hold a member event."""
STORED_S = 6.0
"""A process that ends sooner after a join may not have stored it."""


class _Server(NamedTuple):
    name: str
    host: str


class _Script:
    """The state of one machine's script."""

    def __init__(self) -> None:
        self.servers: dict[_Server, float] = {}
        """When each joined."""
        self.wrong_since: dict[tuple[str, _Server], float] = {}
        self.started_at = self.seen_at = -inf
        self.is_disk_trusted = True

    def handle(self, events: Iterable[Heard], now: float) -> None:
        for event in events:
            if event.kind == "member-join":
                self.servers[_Server(event.name, event.host)] = now
            elif event.kind in ("member-leave", "member-failed"):
                self.servers.pop(_Server(event.name, event.host), None)


class Departures:
    """Runs the scripts, and compares their lists with the member lists."""

    def __init__(self, truth: Truth, counts: Counter[str]) -> None:
        self._truth = truth
        self._counts = counts
        self._scripts: dict[Member, _Script] = {}

    def on_data_loss(self, member: Member) -> None:
        """Empty a script's list at the next start, because the node's stored members may be out of date."""
        if member in self._scripts:
            self._scripts[member].is_disk_trusted = False

    def check(self, node: Observer, view: View) -> Breaches:
        """Pass the events of a view to the script, and yield what has been wrong for longer than a hold."""
        if view.heard is None:
            return
        now = self._truth.now
        script = self._scripts.setdefault(node.member, _Script())
        if script.started_at != node.member.started_at:
            self._restart(node, script, view.heard_at_exit)
        script.handle(view.heard, now)
        script.seen_at = now
        script.is_disk_trusted &= node.member.disk_fault is None
        self._counts["departures"] += sum(one.kind in ("member-leave", "member-failed") for one in view.heard)

        flaws = self._find_flaws(script, view)
        script.wrong_since = {flaw: script.wrong_since.get(flaw, now) for flaw in flaws}
        for (rule, server), since in script.wrong_since.items():
            if now > since + HOLD_S:
                verb = "still has" if rule == "departure/missing" else "lacks"
                yield rule, f"since {since:.1f} s, a script {verb} {server.name} at {server.host}, unlike the node"

    def _restart(self, node: Observer, script: _Script, last_events: Iterable[Heard]) -> None:
        """Keep the servers that the new process can know of."""
        script.handle(last_events, inf)
        is_remembered = script.is_disk_trusted and not node.run.follows_leave
        script.servers = {
            server: -inf
            for server, joined_at in script.servers.items()
            if is_remembered and joined_at + STORED_S <= script.seen_at and server.name != node.member.name
        }
        script.wrong_since.clear()
        script.started_at = node.member.started_at
        script.is_disk_trusted = True

    def _find_flaws(self, script: _Script, view: View) -> list[tuple[str, _Server]]:
        listed = [(_Server(one.name.partition("~")[0], one.host), one.status) for one in view.members.values()]
        live = {server for server, status in listed if status in LIVE}
        listed_names = {server.name for server, _ in listed}
        names = {server.name for server in script.servers}
        may_wait = view.is_partial or self._truth.now <= script.started_at + self._wait_max_s()

        flaws = [("departure/unjoined", one) for one, status in listed if status == "alive" and one.name not in names]
        for server, joined_at in script.servers.items():
            is_awaited = may_wait and joined_at < script.started_at and server.name not in listed_names
            if server not in live and not is_awaited:
                flaws.append(("departure/missing", server))
        return flaws

    def _wait_max_s(self) -> float:
        """Return for how long a restarted node may wait for a member without listing it."""
        timeouts = self._truth.timeouts
        timeouts_s = timeouts.longest_s + timeouts.link_timeout_s + timeouts.stop_grace_s
        return timeouts_s + self._truth.seconds(bounds.DOUBT)
