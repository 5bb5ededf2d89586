"""The `serf` command prints the same for Shoal agents as for Serf agents.

One session runs against each product. Line order and measured values are normalized; any other difference is spelled
out in a test of its own, and listed in docs/coming-from.md.
"""

import json
import re

import pytest

from tests.end_to_end.serf.serf_cluster import SERF_KEY, running_agents
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

NEW_KEY = "ICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj8="
QUERY = ("query", "-timeout=2s")
HANDLERS = [
    "query:echo=printf '%s got ' $SERF_SELF_NAME; cat",
    "query:fail=echo no; exit 1",
    "member-join,user:other=true",
    "true",
]


def unordered(value):
    """Sort every list in a JSON value."""
    if isinstance(value, dict):
        return {key: unordered(item) for key, item in value.items()}
    return sorted(map(unordered, value), key=json.dumps) if isinstance(value, list) else value


def normalize(text):
    """Return JSON or lines of text in a fixed order. Serf lists members and tags in random order."""
    if text.startswith("{"):
        return unordered(json.loads(text))
    text = re.sub(r"\S+=\S*(,\S+=\S*)+", lambda tags: ",".join(sorted(tags[0].split(","))), text)
    return sorted(" ".join(line.split()) for line in text.splitlines())


class Session:
    """Runs every command against three agents, and keeps each exit code and output under a label."""

    def __init__(self, agents):
        self.agents, self.results = agents, {}
        agents.start("n1", {"role": "web", "rack": "a", "dc": "east"}, HANDLERS)
        agents.start("n2", {"role": "webcache"}, HANDLERS)
        agents.start("n3")
        for part in (self.membership, self.tags, self.messages, self.diagnostics, self.keys, self.departures):
            part()

    def record(self, label, *words, at="n1"):
        code, text = self.agents.serf(at, *words)
        self.results[label] = code, normalize(text)

    def membership(self):
        self.record("join", "join", self.agents.gossip["n2"], self.agents.gossip["n3"])
        for name in self.agents.rpc:
            for member in self.agents.rpc:
                self.agents.wait_status(name, member, "alive")
        self.record("members", "members")
        self.record("members as JSON", "members", "-format=json")
        self.record("members in detail", "members", "-detailed")
        self.record("members by name", "members", "-name=n[12]")
        self.record("members by tag", "members", "-tag", "role=web")
        self.record("members by datacenter", "members", "-tag", "dc=east")
        self.record("members by missing tag", "members", "-tag", "role=")
        self.record("members by status", "members", "-status=failed")

    def tags(self):
        self.record("tags", "tags", "-set", "zone=b", "-set", "empty=", "-delete", "rack")
        wait_until("the tag spreads", lambda: "zone=b" in self.agents.serf("n2", "members")[1])
        self.record("tags on another member", "members", "-name=n1", at="n2")
        self.record("tags too large", "tags", *(f"-set={key}={'x' * 2_000}" for key in "abc"))
        self.record("tags after an error", "members", "-name=n1")

    def messages(self):
        output = self.agents.monitor("n2", "-log-level=info")
        wait_until("the monitor prints the log", lambda: "[INFO]" in output.read_text())
        self.record("event", "event", "-coalesce=false", "deploy", "v1")
        self.record("event coalesced", "event", "restart")
        self.record("query", *QUERY, "echo", "hello")
        self.record("query as JSON", *QUERY, "-format=json", "-node=n2", "echo", "hello")
        self.record("query by tag", *QUERY, "-no-ack", "-tag", "role=cache", "echo")
        self.record("query with a failing handler", *QUERY, "fail")
        self.record("query with a reserved name", *QUERY, "_serf_x")
        wait_until("the monitor prints the events", lambda: '"restart"' in output.read_text())
        records = re.findall(r"Event Info:\n((?:\t.*\n)+)", output.read_text())
        records = [re.sub(r"LTime: \w+", "LTime: N", one) for one in records if '"member-' not in one]
        self.results["monitor"] = 0, sorted(map(normalize, records))
        self.results["monitor log"] = (
            0,
            bool(re.search(r"(?m)^\d{4}/\d\d/\d\d [\d:]{8} \[INFO] \S+: ", output.read_text())),
        )
        self.record("monitor with a bad level", "monitor", "-log-level=loud")

    def diagnostics(self):
        self.record("info", "info", "-format=json")
        wait_until("n2 has a coordinate", lambda: self.agents.serf("n1", "rtt", "n2")[0] == 0)
        code, text = self.agents.serf("n1", "rtt", "n2")
        self.results["rtt"] = code, re.sub(r"\d+\.\d+ ms", "N ms", text)
        self.record("rtt of an unknown member", "rtt", "nobody")
        code, text = self.agents.serf("n1", "reachability")
        self.results["reachability"] = code, text

    def keys(self):
        self.record("keys install", "keys", f"-install={NEW_KEY}")
        self.record("keys list", "keys", "-list")
        self.record("keys use", "keys", f"-use={NEW_KEY}")
        self.record("keys remove the primary", "keys", f"-remove={NEW_KEY}")
        self.record("keys use an unknown key", "keys", f"-use={'B' * 42}A=")
        self.record("keys install another", "keys", f"-install={'C' * 42}A=")
        self.record("keys remove", "keys", f"-remove={'C' * 42}A=")

    def departures(self):
        self.record("leave", "leave", at="n2")
        self.results["leave ends the agent"] = self.agents.processes["n2"].wait(15), None
        self.agents.wait_status("n1", "n2", "left")
        self.agents.processes["n3"].kill()
        self.agents.wait_status("n1", "n3", "failed")
        self.record("members left and failed", "members")
        self.record("force-leave", "force-leave", "n3")
        self.agents.wait_status("n1", "n3", "left")
        self.record("force-leave an unknown member", "force-leave", "nobody")
        self.record("force-leave and prune", "force-leave", "-prune", "n3")
        self.agents.wait_status("n1", "n3", None)
        self.record("members after pruning", "members")


def record_session(product, directory):
    with running_agents(product, directory) as agents:
        return Session(agents).results


@pytest.fixture(scope="module")
def serf(tmp_path_factory):
    return record_session("serf", tmp_path_factory.mktemp("serf"))


@pytest.fixture(scope="module")
def shoal(tmp_path_factory):
    return record_session("shoal", tmp_path_factory.mktemp("shoal"))


KEY_ERRORS = ("keys remove the primary", "keys use an unknown key")
DIFFERENT = {"keys list", "tags too large", *KEY_ERRORS}


@pytest.mark.parametrize(
    "command",
    ["members", "join", "leave", "force-leave", "tags", "event", "query", "monitor", "rtt", "reachability", "keys"],
)
def test_output_is_the_same(serf, shoal, command):
    labels = [label for label in serf if label.split()[0] == command and label not in DIFFERENT]
    assert serf[labels[0]][0] == 0
    assert {label: shoal[label] for label in labels} == {label: serf[label] for label in labels}


def test_info_has_the_same_fields(serf, shoal):
    (_, expected), (code, found) = serf["info"], shoal["info"]
    assert code == 0
    assert {name: part.keys() for name, part in found.items()} == {name: part.keys() for name, part in expected.items()}
    for section in ("agent", "tags", "event_handlers"):
        assert found[section] == expected[section]
    for field in ("members", "failed", "left", "encrypted"):
        assert found["serf"][field] == expected["serf"][field]


def test_keys_are_listed_by_id(serf, shoal):
    def hide_keys(result):
        return result[0], sorted(re.sub(r"^\S+ (?=\[\d)", "KEY ", line) for line in result[1])

    assert hide_keys(shoal["keys list"]) == hide_keys(serf["keys list"])
    assert {f"{SERF_KEY} [3/3]", f"{NEW_KEY} [3/3]"} <= set(serf["keys list"][1])
    assert NEW_KEY not in str(shoal["keys list"])


@pytest.mark.parametrize("label", KEY_ERRORS)
def test_only_the_local_agent_reports_a_key_error(serf, shoal, label):
    code, lines = serf[label]
    assert shoal[label] == (code, [line for line in lines if not line.startswith(("failed: n2", "failed: n3"))])


def test_oversized_tags_fail_with_another_message(serf, shoal):
    assert shoal["tags too large"][0] == serf["tags too large"][0] == 1
