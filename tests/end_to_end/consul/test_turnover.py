"""Every real agent of two datacenters is replaced twice, and each site's external service resolves throughout."""

import shutil
import signal
import threading
from collections import Counter
from contextlib import contextmanager
from itertools import count

import dns.message
import dns.query
import dns.rcode
import pytest

from shoal.simulations.processes.cluster import Cluster
from tests.support.consul_cluster import CONSUL, consul, print_figure
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

ADDRESSES = {"east": "10.1.0.9", "west": "10.2.0.9"}
LOOKUP_PAUSE_S = 0.02
TIMEOUT_S = 60


def resolve(agent, name):
    host, port = agent.listening["dns"].rsplit(":", 1)
    response = dns.query.udp(dns.message.make_query(name, "A"), host, TIMEOUT_S, int(port))
    return dns.rcode.to_text(response.rcode()), *(str(record) for rows in response.answer for record in rows)


def has_only_the_databases(agent):
    found = [resolve(agent, f"{service}.service.{site}.consul") for site in ADDRESSES for service in ("db", "old")]
    return [reply[1:] for reply in found] == [(ADDRESSES["east"],), (), (ADDRESSES["west"],), ()]


class Fleet:
    """The agents that clients use, which are those that are ready."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.serving = {}
        """The datacenter of each, by name."""
        self.lock = threading.Lock()
        self._numbers = count(1)

    @property
    def agents(self):
        return [self.cluster.agent(name) for name in self.serving]

    def add(self, site, agent=None):
        agent = agent or self.cluster.make(f"{site}{next(self._numbers)}", "--datacenter", site)
        agent.start(join=[one.gossip for one in self.agents])
        wait_until(f"{agent.name} is ready", lambda: agent.ask("GET", "/readyz").status == 200, TIMEOUT_S)
        with self.lock:
            self.serving[agent.name] = site

    def remove(self, agent):
        with self.lock:
            return self.serving.pop(agent.name)

    @contextmanager
    def looking_up(self):
        """Count the replies of every serving agent for the database of its own site, while the block lasts."""
        replies, is_over = Counter(), threading.Event()

        def run():
            while not is_over.wait(LOOKUP_PAUSE_S):
                with self.lock:
                    for agent in self.agents:
                        try:
                            replies[self.serving[agent.name], *resolve(agent, "db.service.consul")] += 1
                        except Exception as error:
                            replies[agent.name, repr(error)] += 1

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield replies
        finally:
            is_over.set()
            thread.join()


@pytest.fixture
def fleet(tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", *CONSUL, "--dns", "127.0.0.1:0"))
    try:
        yield Fleet(cluster)
    finally:
        cluster.take_down()


@pytest.mark.parametrize("size", [2, pytest.param(4, marks=pytest.mark.long)])
def test_external_service_resolves_while_every_host_is_replaced_twice(fleet, size):
    for site in [*ADDRESSES] * size:
        fleet.add(site)
    for agent, address in zip(fleet.agents, ADDRESSES.values(), strict=False):
        for node, service in (("db1", "db"), ("old1", "old")):
            body = {"Node": node, "Address": address, "Service": {"Service": service}}
            assert consul(agent, "PUT", "catalog/register", None, body).status == 200
        assert consul(agent, "PUT", "catalog/deregister", None, {"Node": "old1"}).status == 200
    wait_until("all have the databases", lambda: all(map(has_only_the_databases, fleet.agents)), TIMEOUT_S)

    with fleet.looking_up() as replies:
        for agent in fleet.agents:
            site = fleet.remove(agent)
            agent.send_signal(signal.SIGINT)
            assert agent.wait_end() == 0
            fleet.add(site)
        for number, agent in enumerate(fleet.agents):
            site = fleet.remove(agent)
            if number % 4 < 2:  # its host goes silent, and is pruned before the verdict
                agent.send_signal(signal.SIGSTOP)
                assert consul(fleet.agents[0], "PUT", f"agent/force-leave/{agent.name}", {"prune": "1"}).status == 200
                fleet.add(site)
            else:  # it is recreated at once, with its name and address but without its disk
                agent.kill()
                shutil.rmtree(agent.data_dir)
                fleet.add(site, agent)

        def is_healthy(agent):
            return agent.get("/v1/cluster/status")["verdict"] == "healthy"

        wait_until("the cluster is healthy", lambda: all(map(is_healthy, fleet.agents)), 2 * TIMEOUT_S)
    print_figure(f"lookups: {dict(replies)}")
    assert replies.keys() == {(site, "NOERROR", address) for site, address in ADDRESSES.items()}
    assert all(map(has_only_the_databases, fleet.agents))
