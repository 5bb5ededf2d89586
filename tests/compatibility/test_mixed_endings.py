"""A release and this checkout read each other's endings and maintenance bit."""

import signal

import pytest

from shoal.benchmarks.release import previous_release
from tests.compatibility.external_nodes import consul
from tests.compatibility.write_endings import stored_endings
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.parametrize("released", [previous_release()], indirect=True),
    pytest.mark.parametrize("sender", ["released", "current"]),
]


def test_newcomer_receives_the_ending_that_the_other_version_settled(released, cluster, sender):
    """The newcomer never saw the ephemeral member fail, so it cannot have made the ending itself."""
    witnesses = [cluster.make(name) for name in ("first", "second")]
    spot = cluster.make("spot", "--ephemeral")
    newcomer = cluster.other("newcomer")
    for agent in (*witnesses, spot) if sender == "released" else (newcomer,):
        agent.command = released
    cluster.start_made()
    assert consul(spot).exchange("PUT", "/v1/agent/service/register", {}, {"Name": "web"}).status == 200
    wait_until("both list it", lambda: all(consul(one).get("/v1/catalog/service/web") for one in witnesses), 30)
    spot.kill()

    def settled_endings(agent):
        return [ending for ending in stored_endings(agent.data_dir).values() if ending["is_settled"]]

    wait_until("both have a settled ending", lambda: all(map(settled_endings, witnesses)), 90)
    newcomer.start(join=[cluster.seed.gossip])
    wait_until("the newcomer has one", lambda: settled_endings(newcomer), 30)
    assert settled_endings(newcomer) in map(settled_endings, witnesses)
    assert newcomer.drops("malformed") == 0


def test_restarted_member_remembers_the_maintenance_of_the_other_version(released, cluster, sender):
    """A node does not store its peers' facts, so after a restart only the bit in the record excuses the failure."""
    witness, parked = cluster.make("witness"), cluster.make("parked")
    (parked if sender == "released" else witness).command = released
    cluster.start_made()

    def is_excused():
        return witness.metric("shoal_member_excused", datacenter="dc1", member="parked", reason="maintenance") == 1

    incarnation = witness.rows()["parked"]["incarnation"]
    assert consul(parked).exchange("PUT", "/v1/agent/maintenance", {"enable": "true"}).status == 200
    wait_until("the new record arrives", lambda: witness.rows()["parked"]["incarnation"] > incarnation, 30)
    parked.kill()
    wait_until("the failure is excused", is_excused, 60)

    witness.send_signal(signal.SIGTERM)
    assert witness.wait_end() == 0
    witness.start()
    wait_until("it is excused after the restart", is_excused, 60)
