"""`shoal history` on real agents, across a crash of the observer."""

import json
import signal
import time
from datetime import datetime

import pytest

from shoal.node.storage.preview import preview_store
from shoal.protocol.status import Status
from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def stored_statuses(data_dir):
    with preview_store(data_dir) as store:
        _, members = store.load_members()
    return [member.status for member in members.values()]


def test_a_failure_keeps_its_time_after_the_observer_is_killed(tmp_path):
    with running_cluster(tmp_path, 3) as cluster:
        observer, file = cluster.seed, cluster.seed.data_dir / "journal.db"
        cluster.agent("n3").kill()
        cluster.wait_seen("n3", "failed")
        events = observer.client().history()["events"]
        failed_at = [one["time"] for one in events if (one["event"], one["name"]) == ("member-failed", "n3")]
        # A node that is killed before it stores a verdict may hear the last gossip of the suspicion as news.
        wait_until("the verdict is stored", lambda: Status.FAILED in stored_statuses(observer.data_dir), 60)
        observer.send_signal(signal.SIGHUP)

        def is_saved():
            is_committed = b"SIGHUP" in file.read_bytes() and not file.with_suffix(".db-journal").read_bytes()
            return is_committed or b"SIGHUP" in file.with_suffix(".db-spool").read_bytes()

        wait_until("the action is on disk without being read", is_saved)
        observer.kill()
        killed_at = time.time()
        observer.start()
        wait_until("it has synced", lambda: observer.sees("n2", "alive") and observer.sees("n3", "failed"))

        entries = json.loads(observer.shoal("history", "--json", "--since", "1d").stdout)["entries"]

        def field(event, name):
            return sorted(one[name] for one in entries if one["event"] == event)

        assert field("member-failed", "time") == failed_at
        assert (field("member-join", "name"), field("reload", "via")) == (["n2", "n3"], ["SIGHUP"])
        (since,), (until,) = field("agent-down", "time"), field("agent-down", "until")
        assert killed_at - 15 < datetime.fromisoformat(since).timestamp() <= killed_at
        assert killed_at < datetime.fromisoformat(until).timestamp()
        text = observer.shoal("history", "n3").stdout
        assert f"{datetime.fromisoformat(failed_at[0]).astimezone():%H:%M:%S}  member   n3 failed" in text
        assert ("suspected by" in text, "n1 was not running" in text, "n2 joined" in text) == (True, True, False)
