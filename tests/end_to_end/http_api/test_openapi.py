"""Fuzzes a real agent with Schemathesis, and checks its responses against /openapi.json."""

import subprocess
import sys
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import running_cluster
from tests.support.consul_cluster import CONSUL, consul_port

pytestmark = pytest.mark.end_to_end

UNASKED = "leave|cluster/events|queries$|messages|event/stream|monitor|peers/self"
"""Routes that end the node, or do not end themselves."""
AT_ONCE = '[parameters]\n"query.index" = 0\n'
"""With another index an answer waits for a change, which nobody makes."""
CHECKS = "status_code_conformance,content_type_conformance,response_schema_conformance"
RUN = (
    *(sys.executable, "-m", "schemathesis.cli", "run", "--checks", CHECKS, "--exclude-path-regex", UNASKED),
    *("--phases", "fuzzing", "--max-examples", "3", "--warnings", "off", "--no-color", "--seed", "1"),
    *("--generation-database", "none", "--request-timeout", "5"),
)


@pytest.mark.long
def test_responses_match_the_openapi_document(tmp_path: Path) -> None:
    (tmp_path / "schemathesis.toml").write_text(AT_ONCE)
    with running_cluster(tmp_path, 1, *CONSUL) as cluster:
        agent = cluster.seed
        for url in (agent.url, f"http://127.0.0.1:{consul_port(agent)}"):
            command = (*RUN, "--header", f"Authorization: Bearer {agent.token}", f"{url}/openapi.json")
            run = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, timeout=240, check=False)
            assert run.returncode == 0, run.stdout
            assert "passed" in run.stdout
