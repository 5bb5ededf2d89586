"""A replaced host stays out of a cluster whose other members run the previous release, and can be rolled back to."""

import signal

import dns.message
import dns.query
import pytest

from shoal.simulations.processes.agent_process import AgentProcess, hold_for
from shoal.simulations.processes.port_block import free_address
from tests.compatibility.external_nodes import consul
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

OLD_HOST, NEW_HOST = "127.0.0.2", "127.0.0.3"


def addresses(agent):
    """Return the addresses of the node `db`, and those of the service."""
    host, port = agent.listening["dns"].rsplit(":", 1)
    questions = [dns.message.make_query(name, "A") for name in ("db.node.consul", "db.service.consul")]
    responses = [dns.query.udp(question, host, 30, int(port)) for question in questions]
    return [sorted(str(record) for rows in response.answer for record in rows) for response in responses]


def test_old_host_yields_through_a_released_peer(released, cluster, tmp_path):
    peer = cluster.make("peer", "--dns", "127.0.0.1:0")
    peer.command = released
    peer.start()

    def add_database(host):
        (directory := tmp_path / host).mkdir()
        options = ("--key-file", str(cluster.key_file), *cluster.options)
        agent = AgentProcess("db", directory, options, bind=free_address().replace("127.0.0.1", host))
        cluster.others.append(agent)
        agent.start(join=[peer.gossip])
        assert consul(agent).exchange("PUT", "/v1/agent/service/register", {}, {"Name": "db"}).status == 200
        wait_until(f"DNS names {host}", lambda: addresses(peer) == [[host]] * 2, 30)
        return agent

    def end(agent, how):
        agent.send_signal(how)
        assert agent.wait_end() == 0

    old = add_database(OLD_HOST)
    end(old, signal.SIGINT)
    new = add_database(NEW_HOST)

    for _ in range(2):
        old.spawn(join=[peer.gossip])
        hold_for(3, "DNS names only the replacement", lambda: addresses(peer) == [[NEW_HOST]] * 2)
        old.wait_listening()
        for command in ("health", "status"):
            result = old.shoal(command)
            assert result.returncode != 0
            assert NEW_HOST in result.stdout + result.stderr
        end(old, signal.SIGTERM)
    assert not peer.history("member-conflict")

    end(new, signal.SIGTERM)
    old.start("--stay-out")
    wait_until("the old host has its name", lambda: addresses(peer)[0] == [OLD_HOST], 30)
    wait_until("it is ready", lambda: old.shoal("health").returncode == 0, 30)
