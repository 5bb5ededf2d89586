"""This checkout and the previous release take turns on one journal."""

import signal
import subprocess
from datetime import UTC, datetime
from itertools import pairwise

import pytest

from shoal.node.journal.spool import Spool
from shoal.simulations.processes.agent_process import COMMAND
from tests.compatibility.shared_directory import running
from tests.support.polling import wait_until
from tests.support.sample_services import consul

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

FLAGS = ("--consul-http", "127.0.0.1:0")


def history(agent, *arguments, command=COMMAND):
    words = (*command, "history", *arguments, "--http", agent.url, "--data-dir", str(agent.data_dir))
    result = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


def entries(agent, name=""):
    return agent.client().search_journal(name)["entries"][::-1]


def states(agent):
    return [one.get("status") for one in entries(agent, "web") if one["event"] == "service-state"]


def set_status(agent, status):
    service = {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}
    assert consul(agent).exchange("PUT", "/v1/agent/service/register", {}, service).status == 200
    assert consul(agent).exchange("PUT", f"/v1/agent/check/{status}/service:web").status == 200


def stop(agent):
    agent.send_signal(signal.SIGTERM)
    assert agent.wait_end() == 0


def own_fields(found):
    """Return what every version shows of some entries."""
    return [(one["time"], one["event"], one["name"], one["text"], one.get("status")) for one in found]


def test_each_version_continues_the_journal_of_the_other(tmp_path, released):
    before, recorded = [], []
    for command, other in pairwise((released, COMMAND, released, COMMAND, released)):
        with running(tmp_path, command, *FLAGS) as agent:
            assert own_fields(entries(agent))[: len(before)] == before
            for status, state in (("pass", "passing"), ("fail", "down")):
                set_status(agent, status)
                recorded.append(state)
                wait_until(f"web is {state}", lambda agent=agent: states(agent) == recorded)
            for reader in (command, other):
                assert "web is down in dc1: an instance on n1 is critical" in history(agent, "web", command=reader)
                assert "web was down in dc1 at this time" in history(agent, "web", "--since", "0s", command=reader)
            before = own_fields(entries(agent))
            stop(agent)
    assert not list(agent.data_dir.glob("*.damaged"))


def test_previous_release_replays_the_spool_after_a_crash(tmp_path, released):
    def is_spooled(state):
        return any(seen.entry.status == state for seen in Spool(agent.data_dir / "journal.db").read())

    with running(tmp_path, COMMAND, *FLAGS) as agent:
        set_status(agent, "pass")
        wait_until("web has a state", lambda: states(agent) == ["passing"])
        set_status(agent, "fail")
        wait_until("the failure is in the spool", lambda: is_spooled("down"))
        agent.kill()
        killed_at = datetime.now(UTC)
        assert is_spooled("down")

    with running(tmp_path, released, *FLAGS) as agent:
        replayed = [one for one in entries(agent, "web") if datetime.fromisoformat(one["time"]) < killed_at]
    events = [(one["event"], one.get("status")) for one in replayed]
    assert events.count(("check-status", "critical")) == events.count(("service-state", "down")) == 1
