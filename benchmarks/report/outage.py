"""The longest network outage that each product tolerates with its LAN timings. It is computed, not measured.

Until it ends, an outage looks like a dead host. A product that tolerates a shorter outage can therefore declare a dead
host sooner without being any better at detecting it, so the pages show the two figures together.
"""

from shoal.protocol.swim.settings import Settings, suspicion_shortest_s

SHOAL_S = 4.85
"""A probe of 1 s and the host timeout of 4 s, less a margin because the last ping leaves before the timeout ends.
tests/simulations/test_detection_bound.py checks that an outage of this length fails no member."""


def tolerated_outages_s(node_count: int) -> dict[str, float]:
    """Return the outage by product. Serf's is one failed probe, followed by its shortest suspicion."""
    lan = Settings.lan()  # which has memberlist's values
    suspicion_s = suspicion_shortest_s(lan.suspicion_alpha, node_count, lan.probe_interval_s)
    return {"shoal": SHOAL_S, "serf": lan.probe_interval_s + suspicion_s}
