"""An agent reports the same failure, at the same time, after its own restart."""

import signal

import pytest

from shoal.cli.output import read_time
from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def test_failure_survives_restarts_with_and_without_another_member(tmp_path):
    with running_cluster(tmp_path, 3) as cluster:
        observer, bystander, victim = cluster.agents

        def changed_at(name):
            return read_time(observer.rows()[name]["changed_at"])

        def times():
            entries = observer.get("/v1/cluster/explain/n3")["entries"]
            return [changed_at("n3"), *(read_time(entry["time"]) for entry in entries)]

        victim.kill()
        cluster.wait_seen("n3", "failed")
        original, alive_since = pytest.approx(times(), abs=0.5), changed_at("n2")
        observer.send_signal(signal.SIGTERM)
        observer.wait_end()
        observer.start()
        wait_until("n1 has verified the failure", lambda: observer.metric("shoal_failures_total"))
        assert times() == original
        assert changed_at("n2") == pytest.approx(alive_since, abs=0.5)
        assert len(observer.history("member-failed")) == 1

        observer.kill()
        bystander.kill()
        observer.start()
        wait_until("n2 is listed as failed", lambda: observer.sees("n2", "failed"))
        assert times() == original
        assert victim.gossip in observer.shoal("explain", "n3").stdout
        observer.shoal("force-leave", "n3")
        bystander.start()
        wait_until("n2 is back", lambda: observer.statuses() == {"n1": "alive", "n2": "alive", "n3": "left"})
