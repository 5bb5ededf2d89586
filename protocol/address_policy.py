"""Decides which address a node advertises. No other module has a rule for that.

A move takes the node's services with it, and the node cannot see who their clients are. So it has one *home*, and
advertises that whenever the machine has it. While the machine lacks it, the node uses a *substitute*, which follows
from the machine's routes and is never stored.

The first home is a guess: the address on the default route. On a rented server that one is public and firewalled, while
the members are on a private network. Datagrams do not reveal that, because each one that the node sends lets the
replies through a stateful firewall. A TCP connection from another machine does *prove* an address, and two members open
one to every node within a second. Until then, the node may give its address on the route to a member a *trial*.

IPv6 is often up seconds before DHCP has finished. A node that starts in between guesses its IPv6 address. Dual-stack
members can connect to that, but clients that ask for an A record find nothing. If at least half of the members use
IPv4, the proof of such a guess is therefore *withheld*, and the IPv4 address becomes the home when it arrives.

No input changes a proven home, because the node cannot tell an outage from a lasting change. Only a start with a
configured address does. tests/protocol/address_policy.txt tells the stories.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Final, NamedTuple

JOINS_MIN: Final = 3
"""A seed sends one ping during a join. These joins also give a slow seed the time to open its watch connection."""
PATIENCE_INTERVALS: Final = 20
"""Probe intervals in which members should reach an address that works, even if TCP has to repeat several packets."""
RETRY_S: Final = 600.0
"""The pause after a trial that did not help."""
LASTING: Final = 0
"""The rank of an address that will not expire."""


class Home(NamedTuple):
    """All that a node stores about its address."""

    host: str = ""
    is_proven: bool = False


class Machine(NamedTuple):
    """The machine's addresses at one moment."""

    ranks: Mapping[str, int]
    """Those that can be advertised, each with `LASTING` or, for an IPv6 address that will expire, a higher rank."""
    default: str = ""
    """The one on the default route."""
    toward_members: Mapping[str, int] = {}
    """Those on the routes to the members, each with the number of members."""
    is_default_beside_home: bool = False
    """Whether the home is in the subnet of `default`, as after a new lease."""

    def has_lasting(self, host: str) -> bool:
        """Return whether the machine has an address, and will keep it."""
        return self.ranks.get(host) == LASTING


class Why(Enum):
    """The reason for an address, as it is logged after a move."""

    HOME = "this node returns to its usual address"
    SUBSTITUTE = "this machine's address changed"
    IPV4 = "this machine now has an IPv4 address, like the other members"
    TRIAL = "no member reaches this node, so it tries its address on their network"
    TRIAL_FAILED = "no member reaches the new address either, so check the firewall and --advertise"


def first_host(home: Home, machine: Machine) -> str:
    """Return the host with which a node starts if none is configured, or "" if the machine has none."""
    if not home.host:
        return machine.default
    return home.host if machine.has_lasting(home.host) else _find_substitute(home, machine, "")


def _find_substitute(home: Home, machine: Machine, current: str) -> str:
    def choose_best(weights: Mapping[str, int]) -> str:
        usable = [host for host in weights if host in machine.ranks]
        return min(usable, key=lambda host: (machine.ranks[host], -weights[host], host != current), default="")

    # The home is among these if it is an IPv6 address that will expire, since its subnet may have no better one.
    beside_home = {machine.default: 0, home.host: 1} if machine.is_default_beside_home else {}
    others = {machine.default: 0, current: 1}
    return choose_best(beside_home) or choose_best(machine.toward_members) or choose_best(others) or current


class AddressPolicy:
    """The `handle_` methods and `tick` collect evidence, and `choose` gives the result."""

    def __init__(
        self,
        home: Home,
        host: str,
        *,
        is_configured: bool = False,
        known_host: str = "",
        has_watches: bool = True,
        prefers_ipv4: bool = False,
    ) -> None:
        """Start with a stored home, at the configured host or else at `first_host`.

        Args:
            home: the stored one, if any.
            host: the one that the node advertises now.
            is_configured: whether `--advertise` or `--bind` has named it. The node then never moves.
            known_host: where members last knew the node, if it has ever had any.
            has_watches: whether members open watch connections. Without them, a healthy node may get no connection
                for minutes.
            prefers_ipv4: whether `--bind` leaves the IP version open, so that IPv6 was chosen only for lack of IPv4.
        """
        self.host = host
        """The last result of `choose`."""
        self.home = home
        if is_configured and home != Home(host, is_proven=True):
            self.home = Home()  # the address may belong to a NAT gateway, so it becomes the home only with a proof
        elif not home.host:
            self.home = Home(host)
        self._is_configured = is_configured
        self._known_host = known_host
        """One that seemed to work. An outage is then the likelier cause of trouble, so a trial has to wait longer."""
        self._has_met_member = is_configured or bool(known_host) or home.is_proven
        self._has_watches = has_watches
        self._paused_until = float("-inf")
        self._why_home = Why.HOME
        """The reason that `choose` gives for the home the next time."""
        self._prefers_ipv4 = prefers_ipv4 and not is_configured
        self._is_ipv4_cluster = False
        self._is_proof_withheld = False
        """Whether a member has connected to an IPv6 home in an IPv4 cluster. That rules out a trial."""
        self._forget_evidence()

    def _forget_evidence(self) -> None:
        self.candidate = ""
        """The host to try, or that is being tried. While there is one, `tick` is due once per probe interval."""
        self._former = ""
        """During a trial, the host from before it."""
        self._has_trouble = False
        """Whether a seed's ping got no ack, or a member had to connect to another address than the advertised one."""
        self._intervals_left = PATIENCE_INTERVALS
        """Until the candidate is tried, or until its trial ends."""

    def choose(self, machine: Machine) -> tuple[str, Why]:
        """Return the host to advertise."""
        if self._is_configured:
            return self.host, Why.HOME
        if self._is_in_trial and self.candidate not in machine.ranks:
            self._forget_evidence()

        if self._is_in_trial:
            self.host, why = self.candidate, Why.TRIAL
        elif machine.has_lasting(self.home.host):
            self.host = self.home.host
            why = self._why_home
        else:
            self.host = _find_substitute(self.home, machine, self.host)
            why = Why.SUBSTITUTE
        self._why_home = Why.HOME
        return self.host, why

    # --- evidence -------------------------------------------------------------------------------

    @property
    def may_take_ipv4(self) -> bool:
        """Whether the home is a guess that IPv4 could replace. Only then does `handle_versions` have an effect."""
        return self._prefers_ipv4 and ":" in self.home.host and not self.home.is_proven

    def handle_versions(self, ipv4_host: str, *, is_ipv4_cluster: bool) -> None:
        """Learn whether the cluster uses IPv4. `ipv4_host` is on the IPv4 default route, or empty if there is none."""
        self._is_ipv4_cluster = is_ipv4_cluster
        if self.may_take_ipv4 and is_ipv4_cluster and ipv4_host:
            self.home = Home(ipv4_host)
            self._why_home = Why.IPV4
            self._has_met_member = True
            self._is_proof_withheld = False
            self._forget_evidence()

    def handle_connected(self, now: float, local_host: str, route_host: str) -> None:
        """A member on another machine has connected to `local_host`. The route back to it starts at `route_host`."""
        if self.home.is_proven or self._is_proof_withheld:
            return
        self._meet_member()
        if self._is_in_trial and local_host == self.candidate:
            # A restart keeps this address. The proof waits for the end of the trial, because the former address has
            # precedence if it turns out to work after all.
            self.home = Home(local_host)
        elif local_host in (self.home.host, self._former) or (self._is_configured and local_host == self.host):
            self._prove(local_host)
            self._forget_evidence()
        else:
            self._suggest(now, route_host, has_trouble=True)  # `local_host` may be a floating address

    def handle_joined(self, now: float, route_host: str, misses: int) -> bool:
        """A seed's ping has got no ack in the last `misses` joins. Return whether to join through it again."""
        self._meet_member()
        if not misses:
            self._known_host = self.host
        self._suggest(now, route_host, has_trouble=misses > 0)
        has_worked_before = self.host == self._known_host
        if not (misses and self._may_try and self._has_watches) or has_worked_before:
            return False
        if misses >= JOINS_MIN:
            self._begin_trial()
        return True  # even then, since the seed may be out of reach of the datagram that announces the trial

    def tick(self, now: float, *, has_members: bool, is_suspected: bool) -> None:
        """A probe interval has passed. `is_suspected` means that the node keeps having to refute suspicions."""
        if self._is_in_trial:
            self._intervals_left -= 1
            if self._intervals_left <= 0:
                self._end_trial(now)
        elif not self._may_try:
            self._forget_evidence()
        else:
            if has_members:
                self._intervals_left -= 1
            seems_unreachable = is_suspected or (self._has_trouble and self._has_watches)
            if self._intervals_left <= 0 and seems_unreachable:
                self._begin_trial()

    def _prove(self, host: str) -> None:
        self.home = Home(host)
        self._is_proof_withheld = self.may_take_ipv4 and self._is_ipv4_cluster
        self.home = Home(host, is_proven=not self._is_proof_withheld)

    def _meet_member(self) -> None:
        if not self._has_met_member:  # an address that the node had only while it was alone is not worth a return
            self._has_met_member = True
            self.home = Home(self.host)

    def _suggest(self, now: float, host: str, *, has_trouble: bool) -> None:
        if host not in ("", self.host) and self._is_in_doubt and now >= self._paused_until:
            self.candidate = host
            self._has_trouble |= has_trouble

    # --- trials ---------------------------------------------------------------------------------

    @property
    def _is_in_trial(self) -> bool:
        return bool(self._former)

    @property
    def _is_in_doubt(self) -> bool:
        """Whether the node is at a home that it has only guessed."""
        return self.home == Home(self.host, is_proven=False) and not (self._is_in_trial or self._is_proof_withheld)

    @property
    def _may_try(self) -> bool:
        return bool(self.candidate) and self._is_in_doubt

    def _begin_trial(self) -> None:
        self._former = self.host
        self._intervals_left = PATIENCE_INTERVALS

    def _end_trial(self, now: float) -> None:
        if self.home.host == self.candidate:
            self._prove(self.candidate)
        else:
            self._why_home = Why.TRIAL_FAILED
            self._paused_until = now + RETRY_S
        self._forget_evidence()
