"""The stories in address_policy.txt, and the promise that nothing changes a proven home."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.address_policy import JOINS_MIN, AddressPolicy, Home, Machine, first_host

_, *STORIES = Path(__file__).with_name("address_policy.txt").read_text().split("\n# ")


class Node:
    """Each method is an input of the stories."""

    def __init__(self, home=Home()):  # noqa: B008
        self.home, self.policy, self.words, self.now = home, None, (), 0.0
        self.known_host = ""

    def step(self, line):
        name, *words = line.split()
        getattr(self, name)(*words)
        if self.policy is None:
            return ["", ""]
        host, _ = self.policy.choose(self.machine)
        self.home = self.policy.home
        return [host, self.home.host + "!" * self.home.is_proven]

    @property
    def machine(self):
        marks = {word.rstrip("*>~"): word for word in self.words}
        default = next((host for host in marks if "*" in marks[host]), "")
        is_beside = default.rstrip("23") == self.home.host.rstrip("23")
        routes = {host: marks[host].count(">") for host in marks if ">" in marks[host]}
        return Machine({host: int("~" in marks[host]) for host in marks}, default, routes, is_beside)

    def has(self, *words):
        self.words = words

    def start(self, option=""):
        host = first_host(self.home, self.machine)
        self.policy = AddressPolicy(
            self.home,
            host,
            known_host=self.known_host,
            has_watches=option != "unwatched",
            prefers_ipv4=option != "bound",
        )

    def cluster(self, version, host):
        self.policy.handle_versions(host.strip("-"), is_ipv4_cluster=version == "ipv4")

    def configure(self, host):
        self.policy = AddressPolicy(self.home, host, is_configured=True, known_host=self.known_host)

    def connect(self, local, route):
        self.known_host = self.policy.host
        self.policy.handle_connected(self.now, local, route)

    def join(self, route, misses):
        self.known_host = self.policy.host
        self.policy.handle_joined(self.now, route, int(misses))

    def wait(self, intervals, state=""):
        for _ in range(int(intervals)):
            self.now += 1
            self.policy.tick(self.now, has_members=state != "alone", is_suspected=state == "suspected")


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.partition("\n")[0])
def test_story(story):
    node = Node()
    for row in story.strip().splitlines()[1:]:
        line, *expected = (cell.strip() for cell in row.split("|"))
        assert node.step(line) == expected, row


hosts = st.sampled_from(["a", "a2", "b", "c", "::d"])
machines = st.dictionaries(hosts, st.sampled_from(["", "*", ">", "*>"])).map(
    lambda marks: " ".join(["has", *map("".join, marks.items())])
)
inputs = st.one_of(
    machines,
    st.sampled_from(["start", "start unwatched", "wait 1", "wait 21", "wait 21 suspected", "wait 601 alone"]),
    st.builds("connect {} {}".format, hosts, hosts),
    st.builds("cluster {} {}".format, st.sampled_from(["ipv4", "ipv6"]), st.sampled_from(["-", "a", "b"])),
    st.builds("join {} {}".format, hosts, st.integers(0, JOINS_MIN)),
)


@given(st.sampled_from(["has a* b> c", "has ::d*"]), st.lists(inputs, max_size=40))
def test_no_input_changes_a_proven_home_and_the_node_is_there_whenever_it_can_be(machine, lines):
    node = Node()
    node.step(machine)
    node.step("start")
    for line in lines:
        before = node.home
        host, _ = node.step(line)
        if before.is_proven:
            assert node.home == before
        if node.home.is_proven and node.home.host in node.machine.ranks:
            assert host == node.home.host
