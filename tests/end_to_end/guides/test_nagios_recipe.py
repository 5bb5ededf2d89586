"""The Nagios plugin of docs/recipes.md, with a script in place of `shoal`. tests/deploy runs it against a cluster."""

import json
import os

from tests.clients.client_process import find_program
from tests.deploy.manual import Manual
from tests.support.programs import run


def test_plugin_prints_no_separator_of_performance_data(tmp_path, monkeypatch):
    find_program("jq")
    status = {"verdict": "critical", "findings": [{"summary": "db|main is down"}, {"summary": "a|b|c has failed"}]}
    command = tmp_path / "shoal"
    command.write_text(f"#!/bin/sh\necho '{json.dumps(status)}'\nexit 1\n")
    command.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    _, plugin = Manual().blocks("docs/recipes.md", "Nagios")
    done = run("sh", "-c", plugin)
    assert (done.returncode, done.stdout) == (2, "critical - db/main is down - a/b/c has failed\n")
