"""This checkout and the previous release take turns on one journal. Only this one records the states of services."""

import signal
import subprocess

import pytest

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
    """Return what every version shows of the entries that are not about states."""
    shared = (one for one in found if one["event"] not in ("service-state", "service-view"))
    return [(one["time"], one["event"], one["name"], one["text"]) for one in shared]


def test_each_version_opens_and_shows_the_journal_of_the_other(tmp_path, released):
    with running(tmp_path, released, *FLAGS) as agent:
        set_status(agent, "pass")
        first = entries(agent)
        stop(agent)

    with running(tmp_path, COMMAND, *FLAGS) as agent:
        assert own_fields(entries(agent))[: len(first)] == own_fields(first)
        set_status(agent, "pass")
        wait_until("web has a state", lambda: states(agent) == ["passing"])
        set_status(agent, "fail")
        wait_until("web is down", lambda: states(agent) == ["passing", "down"])
        second = entries(agent)
        assert "web is down in dc1: an instance on n1 is critical" in history(agent, "web")
        assert "web was down in dc1 at this time" in history(agent, "web", "--since", "0s")
        assert "web is down in dc1: an instance on n1 is critical" in history(agent, "web", command=released)
        stop(agent)

    with running(tmp_path, released, *FLAGS) as agent:
        assert own_fields(entries(agent))[: len(own_fields(second))] == own_fields(second)
        set_status(agent, "pass")
        rolled_back_at = entries(agent)[-1]["time"]
        assert "was registered" in history(agent, "web", command=released)
        assert "was registered" in history(agent, "web", "--since", "1h")
        stop(agent)

    with running(tmp_path, COMMAND, *FLAGS) as agent:
        set_status(agent, "pass")
        wait_until("web has recovered", lambda: states(agent) == ["passing", "down", "passing"])
        lost, regained = [one for one in entries(agent) if one["event"] == "service-view"]
        assert lost["time"] < rolled_back_at < regained["time"]
        assert not list(agent.data_dir.glob("*.damaged"))
