"""kinship's counters, read from Shoal's."""

from dataclasses import dataclass

from shoal.node.node import Node
from shoal.protocol.security.opened import DropReason

UNDECODABLE = (DropReason.TOO_SHORT, DropReason.TOO_LONG, DropReason.VERSION, DropReason.MALFORMED)
UNDECRYPTABLE = (DropReason.UNKNOWN_KEY, DropReason.NOT_OPENED)


@dataclass(frozen=True, slots=True)
class Stats:
    """The local health score, and counters since the node started."""

    local_health: int
    probes_sent: int
    probes_failed: int
    suspicions: int
    refutations: int
    push_pulls: int
    packets_received: int = 0
    decode_errors: int = 0
    decrypt_failures: int = 0
    replays_dropped: int = 0
    # Shoal does not count these, so they are always 0.
    indirect_probes: int = 0
    missed_nacks: int = 0
    misdirected: int = 0
    name_conflicts: int = 0
    restarts: int = 0
    members_refused: int = 0
    push_pull_failures: int = 0
    push_pulls_served: int = 0
    state_too_large: int = 0
    gossip_too_large: int = 0
    tcp_pings: int = 0
    tcp_ping_acks: int = 0
    # These are counted in `messages`.
    user_messages_sent: int = 0
    user_messages_received: int = 0
    user_messages_dropped: int = 0
    user_messages_too_large: int = 0
    user_queue_overflow: int = 0


def read_stats(node: Node) -> Stats:
    """Read the counters. Call it in the node's thread."""
    counters = node.engine.counters
    drops = node.driver.drops
    return Stats(
        local_health=node.engine.context.awareness.score,
        probes_sent=counters.probes,
        probes_failed=counters.probe_failures,
        suspicions=counters.suspicions,
        refutations=counters.refutations,
        push_pulls=counters.syncs,
        packets_received=node.driver.datagrams.traffic.datagrams_in,
        decode_errors=sum(drops[reason] for reason in UNDECODABLE),
        decrypt_failures=sum(drops[reason] for reason in UNDECRYPTABLE),
        replays_dropped=drops[DropReason.REPLAYED],
    )
