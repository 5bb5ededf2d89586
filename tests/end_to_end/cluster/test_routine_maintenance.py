"""Five agents in service are restarted in turn, and then one machine is replaced three times."""

import shutil
import signal
import sys
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial

import pytest

from shoal.simulations.processes.cluster import Cluster
from tests.support.activation import hold_sockets, instance_count, polling
from tests.support.polling import hold_for, wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = pytest.mark.end_to_end

NAMES = ["n1", "n2", "n3", "n4", "n5"]
DOWNTIME_S = 5
STOP_GRACE_S = 20
"""On a saturated machine a start takes six seconds, which with the downtime would exceed the default of ten."""
TIMEOUT_S = 60
DELAYED_AGENT = """
import os, time, shoal.agent.dns, shoal.agent.http, shoal.agent.run, shoal.api.app, shoal.cli.agent
time.sleep(max(0, float(os.environ["START_AT"]) - time.monotonic()))
shoal.cli.main()
"""
"""Imports during the downtime. On a busy machine, importing afterward would use up the stop grace period."""
CONFIG = """
event_handlers = [
    'user=cat >> {prefix}.events',
    'member-join=while read -r name ip tags; do echo "$name $(echo $tags | grep -o disk=.)"; done >> {prefix}.servers',
    'member-leave,member-failed,member-reap=while read -r name rest; do sed -i.old "/^$name /d" {prefix}.servers; done',
]

[[handler]]
name = "alerts"
format = "alertmanager"
url = "http://{receiver}/alerts"

[[service]]
name = "web"
port = {port}
check = {{ tcp = "{receiver}", interval = "20s" }}
"""


def lines(agent, suffix):
    file = agent.directory / f"{agent.name}.{suffix}"
    return sorted(file.read_text().splitlines()) if file.exists() else []


def spawn(agent, disk, join=(), delay_s=0):
    (agent.directory / f"{agent.name}.servers").write_text("")  # as in Serf, a start reports every member as joined
    agent.command = (sys.executable, "-c", DELAYED_AGENT)
    agent.environ["START_AT"] = str(time.monotonic() + delay_s)
    agent.spawn("--tag", f"disk={disk}", join=join)


def start(agent, disk, join=()):
    spawn(agent, disk, join)
    agent.wait_listening()


def firing(received):
    ends = {str(alert["labels"]): alert["endsAt"] for _, alerts in list(received["/alerts"]) for alert in alerts}
    return [labels for labels, end in ends.items() if datetime.fromisoformat(end) > datetime.now(UTC)]


def restart_under_load(agent, others, fired):
    """Restart an agent while the others serve DNS and fire about five events a second."""

    def serve():
        assert [instance_count(other) for other in others] == [5] * 4
        fired.append(str(len(fired)))
        others[len(fired) % 4].client().fire("tick", fired[-1].encode())
        time.sleep(0.15)
        return True

    serve()
    agent.send_signal(signal.SIGTERM)
    wait_until(f"{agent.name} exits", lambda: serve() and agent.ended, TIMEOUT_S)
    spawn(agent, disk=0, delay_s=DOWNTIME_S)
    hold_for(DOWNTIME_S, "the others serve", serve)
    agent.wait_listening()
    wait_until(f"{agent.name} serves", lambda: serve() and instance_count(agent) == 5, TIMEOUT_S)
    hold_for(0.5, "the others serve", serve)


def wait_for_servers(agents, disk):
    expected = [f"{name} disk={disk if name == 'n5' else 0}" for name in NAMES]
    wait_until(f"all list {expected}", lambda: all(lines(one, "servers") == expected for one in agents), TIMEOUT_S)


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", "--stop-grace", f"{STOP_GRACE_S}s"))
    yield cluster
    cluster.take_down()


def test_restarts_and_replacements_cause_no_outage_or_lasting_alert(cluster, tmp_path):
    agents, fired = cluster.agents, []
    with receiving_webhooks() as (receiver, received), ExitStack() as stack:
        for port, name in enumerate(NAMES, 8001):
            config = tmp_path / f"{name}.toml"
            config.write_text(CONFIG.format(prefix=tmp_path / name, receiver=receiver, port=port))
            seeds = [agent.gossip for agent in agents[:1]]
            hold_sockets(cluster.make(name, "--config", str(config)), stack)
            start(agents[-1], disk=0, join=seeds)
        wait_until("all instances pass", lambda: all(instance_count(agent) == 5 for agent in agents), TIMEOUT_S)

        with polling(5, *(partial(instance_count, agent) for agent in agents)):
            for agent in agents:
                restart_under_load(agent, [other for other in agents if other is not agent], fired)
        wait_until("all handlers ran", lambda: all({*lines(one, "events")} == {*fired} for one in agents), TIMEOUT_S)
        wait_for_servers(agents, disk=0)
        assert [lines(agent, "events") for agent in agents] == [sorted(fired)] * 5
        assert [entry for agent in agents for entry in agent.history("member-failed")] == []
        assert received["/alerts"] == []

        # The new machine arrives after the old one's verdict, before it, and during its stop grace period.
        replaced = agents[-1]
        for disk, stop in enumerate((signal.SIGKILL, signal.SIGKILL, signal.SIGTERM), 1):
            replaced.send_signal(stop)
            replaced.wait_end()
            if disk == 1:
                cluster.wait_seen("n5", "failed", timeout_s=TIMEOUT_S)
                wait_until("an alert fires", lambda: firing(received))
            shutil.rmtree(replaced.data_dir)
            start(replaced, disk, join=[cluster.seed.gossip])
            wait_until(
                "all list the five current members",
                lambda: all(
                    {name: (row["id"], row["status"]) for name, row in agent.rows().items()}
                    == {one.name: (one.id, "alive") for one in agents}
                    for agent in agents
                ),
                TIMEOUT_S,
            )
            wait_for_servers(agents, disk)
        hold_for(3.5, "no held event changes a list", lambda: all(len(lines(one, "servers")) == 5 for one in agents))
        wait_until("no alert fires", lambda: not firing(received), TIMEOUT_S)
