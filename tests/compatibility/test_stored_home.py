"""The proven home that a release stored still applies. See `write_home`."""

from contextlib import closing

import pytest

from shoal.benchmarks.release import releases_since
from shoal.node.storage.store import Store
from shoal.protocol.address_policy import Home
from tests.compatibility.archives import unpack
from tests.end_to_end.addresses.rented_hosts import PORT, SETTLE_S, private, rented_hosts
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.mark.parametrize("source", ["data directory", "backup"])
@pytest.mark.parametrize("release", releases_since("0.11.0"))
def test_agent_returns_to_its_home_and_keeps_the_proof(tmp_path, release, source):
    """The stored peer's host does not exist, so this run cannot prove the address again."""
    with rented_hosts(tmp_path, 1) as hosts:
        agent = hosts.agent(1)
        expected = unpack(f"{release}-home", source, agent, tmp_path)
        agent.start()
        wait_until("the agent serves its members", agent.view, SETTLE_S)
        own = agent.view()["n1"]
        assert (own["id"], own["address"]) == (expected["id"], f"{private(1)}:{PORT}")
        agent.kill()
        with closing(Store.open(agent.data_dir)) as store:
            assert store.load_home() == Home(private(1), is_proven=True)
