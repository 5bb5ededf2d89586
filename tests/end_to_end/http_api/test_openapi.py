"""Fuzzes a real agent with Schemathesis, and checks its responses against /openapi.json."""

import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.private_network import PrivateNetwork, why_no_network
from tests.support.consul_cluster import CONSUL, consul_port
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

UNASKED = "leave|cluster/events|queries$|messages|event/stream|monitor|peers/self"
"""Routes that end the node, or do not end themselves."""
DIALING = "join|servers|peers$|/register"
"""Routes that would resolve and dial fuzzed addresses. They are tested only inside a private network."""
AT_ONCE = '[parameters]\n"query.index" = 0\n'
"""With another index an answer waits for a change, which nobody makes."""
CHECKS = "status_code_conformance,content_type_conformance,response_schema_conformance"
RUN = (
    *(sys.executable, "-m", "schemathesis.cli", "run", "--checks", CHECKS),
    *("--phases", "fuzzing", "--max-examples", "3", "--warnings", "off", "--no-color", "--seed", "1"),
    *("--generation-database", "none", "--request-timeout", "5"),
)


@pytest.mark.long
def test_responses_match_the_openapi_document(tmp_path: Path) -> None:
    (tmp_path / "schemathesis.toml").write_text(AT_ONCE)
    with ExitStack() as stack:
        if why_no_network():
            excluded = f"{UNASKED}|{DIALING}"
        else:
            excluded = UNASKED
            network = stack.enter_context(PrivateNetwork())
            stack.enter_context(network.inside())
        cluster = Cluster(tmp_path, ("--profile", "local", *CONSUL))
        stack.callback(cluster.take_down)
        agent = cluster.make("n1")
        agent.start()
        for url in (agent.url, f"http://127.0.0.1:{consul_port(agent)}"):
            command = (*RUN, "--header", f"Authorization: Bearer {agent.token}", f"{url}/openapi.json")
            done = run(*command, "--exclude-path-regex", excluded, cwd=tmp_path, timeout_s=240)
            assert done.returncode == 0, done.stdout
            assert "passed" in done.stdout
