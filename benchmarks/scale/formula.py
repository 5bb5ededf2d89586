"""Theoretical values for a cluster of n members, for comparison with the measured curves.

    first suspicion   e/(e-1) probe intervals in the limit (SWIM, section 3.1)
    verdict           and alpha * max(1, log10 n) probe intervals, Lifeguard's shortest suspicion
    dissemination     2 ln n / fan-out rounds of gossip (SWIM, section 4.1)
    idle              per member: 3 heartbeats, 2 pings and 2 acks in three intervals, and a sync in ten sync periods

Times are in seconds, averaged over many crashes or changes. A single sample can be near zero or twice the mean. The
detection times are those of plain SWIM. They are a reference and not a target: Shoal is faster, because of watch
connections if a process exits, and because of heartbeats and the host timeout if a host goes silent.
"""

from math import log

from shoal.protocol.security.datagram import SEALED_OVERHEAD
from shoal.protocol.swim.settings import Settings, suspicion_shortest_s
from shoal.protocol.swim.sync.anti_entropy import AGREED_SKIPS_MAX, sync_period_s
from shoal.protocol.wire.message import Ack, Heartbeat, Packet, Ping
from shoal.protocol.wire.packet import encode_packet

DATAGRAM_HEADERS_SIZE = 28
"""IPv4 and UDP."""
SEGMENT_HEADERS_SIZE = 52
"""IPv4 and TCP headers, with the timestamp option."""
SYNC_SEGMENTS = 18
"""Segments in both directions, from SYN to the last ACK, in a sync of identical views on Linux loopback."""
SYNC_PAYLOAD_SIZE = 779
"""Both directions, including the handshake, at any cluster size. See `python -m benchmarks micro --only sync`."""
SYNC_SIZE = SYNC_PAYLOAD_SIZE + SYNC_SEGMENTS * SEGMENT_HEADERS_SIZE

_LARGEST_PING = Packet((Ping(2**32 - 1),))
_LARGEST_ACK = Packet((Ack(2**32 - 1, 2**64 - 1),))
"""Random numbers rarely take fewer bytes."""
IDLE_PROBES = 2 / 3
"""Probes per interval. Heartbeats replace every third."""


def datagram_size(packet: Packet) -> int:
    """Return the size of a sealed datagram, including IP and UDP headers."""
    return DATAGRAM_HEADERS_SIZE + SEALED_OVERHEAD + len(encode_packet(packet))


def first_suspicion_s(nodes: int, settings: Settings) -> float:
    """Return the expected time from a member's death until another accuses it.

    In each interval, each of the n - 1 other members probes one of its n - 1 peers at random. The dead member is
    therefore probed with probability 1 - (1 - 1/(n-1))^(n-1), which falls to 1 - 1/e as n grows.
    """
    others = nodes - 1
    asked_share = 1.0 - (1.0 - 1.0 / others) ** others
    return settings.probe_interval_s / asked_share


def dissemination_s(nodes: int, settings: Settings) -> float:
    """Return the expected time for a change to reach all n members.

    In SWIM's epidemic model with b contacts per member per round, all but n^(2 - b * lambda) members are informed after
    lambda * ln n rounds. That leaves one member when lambda = 2 / b. Here b is the gossip fan-out, although probes also
    carry broadcasts.
    """
    return settings.gossip_interval_s * 2.0 * log(nodes) / settings.gossip_fanout


def first_verdict_s(nodes: int, settings: Settings) -> float:
    """Return the expected time from a member's death until the first of the others declares it failed."""
    shortest_s = suspicion_shortest_s(settings.suspicion_alpha, nodes, settings.probe_interval_s)
    return first_suspicion_s(nodes, settings) + shortest_s


def last_verdict_s(nodes: int, settings: Settings) -> float:
    """Return the expected time until the last verdict. Each timeout starts when the accusation arrives."""
    return first_verdict_s(nodes, settings) + dissemination_s(nodes, settings)


def idle_syncs_per_s(nodes: int, settings: Settings) -> float:
    """Return the syncs that an idle member starts per second. Only one in ten slow syncs runs while views agree."""
    return 1.0 / ((AGREED_SKIPS_MAX + 1) * sync_period_s(settings.sync_interval_s, nodes))


def idle_bytes_per_s(nodes: int, settings: Settings) -> float:
    """Return the bytes that an idle member sends per second, including IP headers."""
    probe_size = datagram_size(_LARGEST_PING) + datagram_size(_LARGEST_ACK)
    interval_size = IDLE_PROBES * probe_size + datagram_size(Packet((Heartbeat(),)))
    return interval_size / settings.probe_interval_s + SYNC_SIZE * idle_syncs_per_s(nodes, settings)


def idle_packets_per_s(nodes: int, settings: Settings) -> float:
    """Return the datagrams and TCP segments that an idle member sends per second."""
    return (2 * IDLE_PROBES + 1) / settings.probe_interval_s + SYNC_SEGMENTS * idle_syncs_per_s(nodes, settings)
