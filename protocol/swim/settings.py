"""The engine's tunables. The `lan`, `wan` and `local` profiles use memberlist's values."""

from dataclasses import dataclass, replace
from math import log10
from typing import Any, Literal, Self

ProfileName = Literal["lan", "wan", "local"]

DAY_S = 86_400.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Timing, fanout and feature switches of a node. Durations are in seconds.

    All members of a cluster should use the same profile. A node with shorter timeouts than the rest detects failures
    first, but also produces the most false positives.
    """

    profile: ProfileName
    probe_interval_s: float
    """The period of probes and heartbeats. A shorter one detects failures sooner and costs more traffic and CPU."""
    probe_timeout_s: float
    """How long to wait for a direct ack before asking relays. It must be above the 99th percentile of the round-trip
    time, and below the probe interval."""
    indirect_probes: int
    """The number of relays asked (SWIM's k). More relays tolerate more loss; each costs four datagrams."""
    suspicion_alpha: int
    """Scales the shortest suspicion: alpha * max(1, log10 n) * interval. 4 is reasonable; 2 is hasty."""
    suspicion_beta: int
    """The longest suspicion, as a multiple of the shortest (Lifeguard, section 4.2)."""
    retransmit_mult: int
    """Each broadcast is sent mult * ceil(log10(n + 1)) times by each member."""
    gossip_interval_s: float
    """The time between gossip rounds. No rounds run while the queue is empty."""
    gossip_fanout: int
    """Members per round."""
    gossip_to_failed_s: float
    """How long a failed member keeps receiving gossip. It may be alive behind a one-way fault."""
    sync_interval_s: float
    """The base period of the periodic sync. It grows with log2 n above 32 members."""
    stream_timeout_s: float
    """The timeout for connecting and completing the handshake."""
    awareness_max: int = 8
    """Scores are 0 to awareness_max - 1; intervals and timeouts stretch by score + 1 (Lifeguard, 4.1)."""
    reap_after_s: float = DAY_S
    """How long failed and departed members stay on the list. Failed ones remain in the address book afterward."""

    lha_probe: bool = True
    """Local health scales probe interval and timeout (the paper scales both; memberlist the interval)."""
    lha_suspicion: bool = True
    """The suspicion timeout starts at its maximum and shrinks with confirmations. If off, the minimum is used."""
    buddy: bool = True
    """Attach the accusation to pings and acks that are sent to an accused member (Lifeguard's buddy system)."""
    stream_fallback: bool = True
    """A failing probe also tries a stream (memberlist's TCP fallback)."""
    final_probe: bool = True
    """Before declaring a suspect failed, each node pings it directly with the accusation attached, and keeps it if it
    responds. The probe is timed to end with the suspicion, so it does not delay the verdict. It costs up to three
    datagrams per node and failure. This is Shoal's extension, and is off in the Lifeguard paper's configurations."""
    corroborate: bool = True
    """A node that receives an accusation probes the suspect itself. If the port is closed and a relay gets no ack, the
    suspicion lasts for `restart_grace_s`. An indirect ack alone is not trusted either. This is Shoal's extension; see
    `swim.detector.corroboration` and `swim.detector.relayed_ack`."""
    watch_connections: bool = True
    """Keep idle connections to two members, and probe one as soon as its connection closes. If off, this node neither
    watches nor is watched, and has no heartbeats. This is Shoal's extension; see `swim.detector.watch`."""
    restart_grace_s: float | None = None
    """How long a process that has provably exited may take to return before it is declared failed. None selects
    two or three probe intervals: 3 s in the lan profile, 2 s in local, and 15 s in wan."""
    host_timeout_s: float | None = None
    """How long a suspect's host may stay silent before the member is declared failed, at any cluster size. None selects
    alpha probe intervals: 4 s in the lan profile, 3 s in local, and 30 s in wan. It needs `corroborate`."""
    link_timeout_s: float | None = None
    """How long a suspect in another datacenter gets, unless a member there cannot reach it either. With None, the
    detector ignores datacenters. This is Shoal's extension; see `swim.detector.neighbor_check`."""

    piggyback_probe: bool = True
    """Start this interval's probe when answering a ping, so that an idle process wakes up once for both. This is
    Shoal's extension, and is off in the Lifeguard paper's configurations."""

    coordinates: bool = False
    """Update this node's Vivaldi coordinate from answered probes, at a cost of about 30 us each. The agent enables this
    by default."""

    license_id: str = ""
    """Records with a different license ID are rejected. It is empty for the open license."""
    seats: int | None = None
    """The number of members that the license allows, or None for no limit. Failed members count until they are reaped
    or forced to leave."""
    members_max: int = 16_384
    """The maximum number of live members, which is what one process is sized for."""

    @classmethod
    def lan(cls, **changes: Any) -> Self:
        """Return the profile for a single data center."""
        base = cls(
            profile="lan",
            probe_interval_s=1.0,
            probe_timeout_s=0.5,
            indirect_probes=3,
            suspicion_alpha=4,
            suspicion_beta=6,
            retransmit_mult=4,
            gossip_interval_s=0.2,
            gossip_fanout=3,
            gossip_to_failed_s=30.0,
            sync_interval_s=30.0,
            stream_timeout_s=10.0,
        )
        return replace(base, **changes)

    @classmethod
    def wan(cls, **changes: Any) -> Self:
        """Return the profile for members in different regions."""
        base = cls(
            profile="wan",
            probe_interval_s=5.0,
            probe_timeout_s=3.0,
            indirect_probes=3,
            suspicion_alpha=6,
            suspicion_beta=6,
            retransmit_mult=4,
            gossip_interval_s=0.5,
            gossip_fanout=4,
            gossip_to_failed_s=60.0,
            sync_interval_s=60.0,
            stream_timeout_s=30.0,
        )
        return replace(base, **changes)

    @classmethod
    def local(cls, **changes: Any) -> Self:
        """Return the profile for processes on one machine."""
        base = cls(
            profile="local",
            probe_interval_s=1.0,
            probe_timeout_s=0.2,
            indirect_probes=1,
            suspicion_alpha=3,
            suspicion_beta=6,
            retransmit_mult=2,
            gossip_interval_s=0.1,
            gossip_fanout=3,
            gossip_to_failed_s=15.0,
            sync_interval_s=15.0,
            stream_timeout_s=1.0,
        )
        return replace(base, **changes)


def suspicion_shortest_s(alpha: int, live_count: int, probe_interval_s: float) -> float:
    """Return the shortest wait among `live_count` members (alive or suspect, self included)."""
    return alpha * max(1.0, log10(max(1, live_count))) * probe_interval_s
