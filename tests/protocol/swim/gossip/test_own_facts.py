"""In a small cluster, a service change does not depend on the random choice of gossip targets."""

from tests.protocol.swim.messaging.event_cluster import LATENCY_S, EventCluster


def test_a_new_fact_reaches_every_member_in_one_hop():
    cluster = EventCluster(8)
    cluster.run(5.1)
    owner = cluster.engines[0]
    cluster.perform(0, owner.put_fact(cluster.now, 1, b"web", b"passing"))
    cluster.run(1.5 * LATENCY_S)
    assert all(engine.membership.facts.get(owner.context.own_id, b"web") for engine in cluster.engines.values())
