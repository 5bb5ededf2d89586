"""A handler script written for Serf gets the same environment and standard input from Shoal."""

import json
import re
import shlex
import sys
from contextlib import suppress

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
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

    def __init__(self, agents, attempts):
        self.runs, self._file = {}, agents.directory / "runs"
        self._agents = agents
        self._attempts = attempts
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
            self.send(f"user {name}", "event", "-coalesce=false", name, payload)
            self.send(f"query {name}", "query", "-timeout=1s", name, payload)
        agents.serf("n2", "leave")
        self.record("member-leave n2")
        agents.processes["n3"].kill()
        self.record("member-failed n3")
        agents.serf("n1", "force-leave", "n3")
        self.record("member-leave n3 by force")
        agents.serf("n1", "force-leave", "-prune", "n3")
        self.record("member-reap n3")

    def send(self, label, *command):
        """Send an event or a query from n2, and record its run. Repeat it if there are attempts left."""
        for _ in range(self._attempts - 1):
            self._agents.serf("n2", *command)
            with suppress(ExpectationFailed):
                self.record(label, 3)
                return
        self._agents.serf("n2", *command)
        self.record(label)

    def record(self, label, timeout_s=30):
        """Wait for the next run for an event. The label is its kind, followed by the member's or the event's name."""
        kind, name = label.split(maxsplit=1)
        if kind.startswith("member"):
            name = name.split()[0]
        wait_until(label, lambda: self._find_run(kind, name), timeout_s)
        self._position, environ, stdin = self._find_run(kind, name)
        for key in environ.keys() & {"SERF_USER_LTIME", "SERF_QUERY_LTIME"}:  # the clocks start at different values
            environ[key] = int(environ[key]) > 0
        self.runs[label] = environ, stdin

    def _find_run(self, kind, name):
        """Skip other kinds and other names, because Serf repeats old updates with later member events."""
        runs = self._file.read_text().split("\n")[self._position : -1]
        for position, (environ, stdin) in enumerate(map(json.loads, runs), self._position + 1):
            if environ["SERF_EVENT"] != kind:
                continue
            if not kind.startswith("member"):
                if name == environ["SERF_USER_EVENT" if kind == "user" else "SERF_QUERY_NAME"]:
                    return position, environ, stdin
            elif line := re.search(rf"(?m)^({name}\t.*\t)(.*)\n", stdin):
                return position, environ, (line[1], sorted(line[2].split(",")))  # Serf's tags are in random order
        return None


def record_session(product, directory):
    """Serf's gossip sometimes misses a member, so it gets several attempts. Shoal must deliver the first."""
    with running_agents(product, directory) as agents:
        return Session(agents, attempts=5 if product == "serf" else 1).runs


def test_handler_input_is_the_same(tmp_path):
    expected = record_session("serf", tmp_path / "serf")
    assert record_session("shoal", tmp_path / "shoal") == expected
