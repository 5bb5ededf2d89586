"""A handler script written for Serf gets the same environment and standard input from Shoal."""

import json
import re
import shlex
import sys

import pytest

from tests.end_to_end.serf.serf_cluster import running_agents
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

RECORDER = """
import json, os, sys
environ = {name: value for name, value in os.environ.items() if name.startswith("SERF_")}
with open(sys.argv[1], "a") as runs:
    runs.write(json.dumps([environ, sys.stdin.buffer.read().decode("latin-1")]) + "\\n")
"""
OWN_TAGS = {"role": "load balancer", "my-key.1": "a=b,c", "größe": "é 🐟", "shell": "$(id) `id` \\ \"'", "empty": ""}
PEER_TAGS = {"role": "a\\tb c", "list": "x=1,y=2", "naïve": "é", "dc": "east", "empty": ""}
MESSAGES = {
    "deploy": b"v1",
    "no-payload": b"",
    "newline": b"a\n",
    "lines": b"\na\r\n\tb\n\n c",
    "binary": b"\xff\xfe\x01\x80",
    "a:b c=é,$(id)": b"$(id); `id` '\"\\",
}


class Session:
    """Causes one event at a time, and keeps what the handler on n1 received for each."""

    def __init__(self, agents):
        self.runs, self._file = {}, agents.directory / "runs"
        self._position = 0
        self._file.touch()
        script = agents.directory / "record.py"
        script.write_text(RECORDER)
        agents.start("n1", OWN_TAGS, [shlex.join([sys.executable, "-IS", str(script), str(self._file)])])
        self.record("member-join n1")
        for name, tags in (("n2", PEER_TAGS), ("n3", None)):
            agents.start(name, tags)
            agents.serf(name, "join", agents.gossip["n1"])
            self.record(f"member-join {name}")
        agents.serf("n2", "tags", "-set", "role=db", "-delete", "list")
        self.record("member-update n2")
        agents.serf("n1", "tags", "-set", "new=1", "-delete", "role")
        self.record("member-update n1")
        for name, payload in MESSAGES.items():
            agents.serf("n2", "event", "-coalesce=false", name, payload)
            self.record(f"user {name}")
            agents.serf("n2", "query", "-timeout=1s", name, payload)
            self.record(f"query {name}")
        agents.serf("n2", "leave")
        self.record("member-leave n2")
        agents.processes["n3"].kill()
        self.record("member-failed n3")
        agents.serf("n1", "force-leave", "n3")
        self.record("member-leave n3 by force")
        agents.serf("n1", "force-leave", "-prune", "n3")
        self.record("member-reap n3")

    def record(self, label):
        """Wait for the next run for an event. The label is its kind, followed by the member's or the event's name."""
        kind, name = label.split()[:2]
        wait_until(label, lambda: self._find_run(kind, name), 30)
        self._position, environ, stdin = self._find_run(kind, name)
        for key in environ.keys() & {"SERF_USER_LTIME", "SERF_QUERY_LTIME"}:  # the clocks start at different values
            environ[key] = int(environ[key]) > 0
        self.runs[label] = environ, stdin

    def _find_run(self, kind, name):
        """Skip other kinds and other members, because Serf repeats old updates with later member events."""
        runs = self._file.read_text().split("\n")[self._position : -1]
        for position, (environ, stdin) in enumerate(map(json.loads, runs), self._position + 1):
            if environ["SERF_EVENT"] != kind:
                continue
            if not kind.startswith("member"):
                return position, environ, stdin
            if line := re.search(rf"(?m)^({name}\t.*\t)(.*)\n", stdin):
                return position, environ, (line[1], sorted(line[2].split(",")))  # Serf's tags are in random order
        return None


def record_session(product, directory):
    with running_agents(product, directory) as agents:
        return Session(agents).runs


def test_handler_input_is_the_same(tmp_path):
    expected = record_session("serf", tmp_path / "serf")
    assert record_session("shoal", tmp_path / "shoal") == expected
