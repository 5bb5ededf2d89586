"""`enable_local_script_checks`: a real agent runs the programs that its files name, and no others."""

import json

import pytest

from shoal.node.services.restore import SCRIPTS_DISABLED
from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from tests.support.consul_cluster import CONSUL, consul
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

LOCAL = "enable_local_script_checks = true\n"
PROGRAMS = [{"Args": ["false"]}, {"ScriptArgs": ["false"]}, {"DockerContainerID": "c", "Args": ["false"]}]


def script_check(name):
    return f'[[check]]\nname = "{name}"\nargs = ["echo", "{name}"]\ninterval = "1s"\n'


def outputs(agent):
    return {id: check["Output"].strip() for id, check in json.loads(consul(agent, "GET", "agent/checks").body).items()}


@pytest.fixture
def file(tmp_path):
    return tmp_path / "shoal.toml"


@pytest.fixture
def agent(tmp_path, file):
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", "--config", str(file), *CONSUL))
    yield agent
    agent.kill()


def test_checks_from_files_run_after_a_reload_and_a_restart(agent, file):
    file.write_text(LOCAL + script_check("first"))
    agent.start()
    wait_until("the check has run", lambda: outputs(agent) == {"first": "first"})

    file.write_text(LOCAL + script_check("first") + script_check("second"))
    assert consul(agent, "PUT", "agent/reload").status == 200
    wait_until("the new check has run", lambda: outputs(agent) == {"first": "first", "second": "second"})

    agent.kill()
    checked = run_shoal("config", "check", "--config", str(file), "--data-dir", str(agent.data_dir))
    assert checked.returncode == 0, checked.stderr
    assert "dropped" not in checked.stderr
    agent.start()
    wait_until("both checks have run", lambda: outputs(agent) == {"first": "first", "second": "second"})
    assert "dropped" not in agent.messages()


def test_no_route_registers_or_changes_a_program(agent, file):
    file.write_text(LOCAL + script_check("disk"))
    agent.start()
    for id in ("new", "disk"):
        for program in PROGRAMS:
            check = {"CheckID": id, "Name": id, "Interval": "1s", **program}
            for path, body in (
                ("agent/check/register", {"ID": id, **check}),
                ("agent/service/register", {"Name": "web", "Check": check}),
                ("agent/service/register", {"Name": "web", "Checks": [{"TTL": "1h"}, check]}),
            ):
                response = consul(agent, "PUT", path, None, body)
                assert (response.status, b"configuration file" in response.body) == (400, True), response.body

        native = {"name": "web", "checks": [{"id": id, "args": ["false"], "interval": "1s"}]}
        response = agent.ask("PUT", "/v1/cluster/registrations", body=native)
        assert (response.status, b"configuration file" in response.body) == (400, True), response.body
    wait_until("only the file's program has run", lambda: outputs(agent) == {"disk": "disk"})


def test_programs_that_clients_registered_earlier_do_not_run(agent, file):
    file.write_text(script_check("kept") + script_check("replaced"))
    agent.start("--enable-script-checks", "--enable-local-script-checks")
    for name in ("replaced", "added"):
        body = {"Name": name, "Args": ["echo", "from a client"], "Interval": "1s"}
        assert consul(agent, "PUT", "agent/check/register", None, body).status == 200
    wait_until("the client's program has run", lambda: outputs(agent)["replaced"] == "from a client")

    agent.kill()
    agent.start("--enable-local-script-checks")
    assert "from a client" not in outputs(agent).values()
    expected = {"kept": "kept", "replaced": "replaced", "added": SCRIPTS_DISABLED}
    wait_until("the files' programs have run", lambda: outputs(agent) == expected)
    assert "check 'added' is critical" in agent.messages()
