"""Start a cluster of real agents, and inspect their views of each other."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from shoal.node.storage.key_file import write_key_file
from shoal.simulations.processes.agent_process import (
    OFF,
    SEEN_TIMEOUT_S,
    SLOW_POLL_S,
    AgentProcess,
    ExpectationFailed,
    wait_until,
)
from shoal.up.forked_process import CAN_FORK


@dataclass(slots=True)
class Cluster:
    """Agents that share a key file. The others join through the first."""

    directory: Path
    options: tuple[str, ...] = ("--profile", "local")
    agents: list[AgentProcess] = field(default_factory=list)
    others: list[AgentProcess] = field(default_factory=list)
    """Agents created by `other`. They are stopped with the cluster, but are not expected to be members."""
    is_forked: bool = CAN_FORK
    """Whether new agents are forked. Benchmarks set this to False."""
    expects_errors: bool = False
    """Whether the agents may contain internal errors, because a test has planted some."""

    def __post_init__(self) -> None:
        """Create the key file."""
        self.directory.mkdir(parents=True, exist_ok=True)
        if not self.key_file.exists():
            write_key_file(self.key_file)

    @property
    def key_file(self) -> Path:
        """The path of the shared key file."""
        return self.directory / "cluster.key"

    @property
    def seed(self) -> AgentProcess:
        """The first agent."""
        return self.agents[0]

    def agent(self, name: str) -> AgentProcess:
        """Look up an agent by name."""
        return next(agent for agent in (*self.agents, *self.others) if agent.name == name)

    def make(self, name: str, *options: str) -> AgentProcess:
        """Add an agent to the cluster without starting it."""
        given = ("--key-file", str(self.key_file), *self.options, *options)
        agent = AgentProcess(name, self.directory, given, is_forked=self.is_forked)
        self.agents.append(agent)
        return agent

    def spawn(self, *, has_http: bool = True) -> AgentProcess:
        """Start the next agent (n1, n2, ...) without waiting for it. It joins through the first."""
        agent = self.make(f"n{len(self.agents) + 1}")
        if not has_http:
            agent.http_bind = OFF
        agent.spawn(join=[] if agent is self.seed else [self.seed.bind])
        return agent

    def other(self, name: str, *options: str, key_file: Path | None = None) -> AgentProcess:
        """Create an agent that is not expected to be a member, such as an outsider or a temporary node."""
        given = ("--key-file", str(key_file or self.key_file), *self.options, *options)
        agent = AgentProcess(name, self.directory, given)
        self.others.append(agent)
        return agent

    def start(self, count: int) -> None:
        """Start n1 and then the others concurrently, and wait for the cluster to converge."""
        for number in range(1, count + 1):
            self.make(f"n{number}")
        self.start_made()

    def start_made(self) -> None:
        """Start the seed and then the others concurrently, and wait for the cluster to converge."""
        self.seed.start()
        for agent in self.agents[1:]:
            agent.spawn(join=[self.seed.gossip])
        for agent in self.agents[1:]:
            agent.wait_listening()
        self.wait_all_alive()

    def wait_all_alive(self, timeout_s: float = SEEN_TIMEOUT_S) -> float:
        """Wait until every agent that serves HTTP shows every agent alive; return the seconds it took."""
        wanted = {agent.name: "alive" for agent in self.agents}
        asked = [agent for agent in self.agents if agent.has_http]

        def all_alive() -> bool:
            return all(wanted.items() <= agent.statuses().items() for agent in asked)

        return wait_until(f"all agents show {', '.join(wanted)} alive", all_alive, timeout_s)

    def wait_seen(self, name: str, *statuses: str, timeout_s: float = SEEN_TIMEOUT_S) -> float:
        """Wait until every other running agent lists `name` with one of the statuses. "" means not listed."""
        seers = [agent for agent in self.agents if agent.name != name and not agent.ended]
        return wait_until(
            f"{name} is {' or '.join(statuses) or 'gone'} on {', '.join(agent.name for agent in seers)}",
            lambda: all(agent.sees(name, *statuses) for agent in seers),
            timeout_s,
            poll_max_s=SLOW_POLL_S,
        )

    def views(self, *names: str) -> dict[str, dict[str, dict[str, Any]]]:
        """Return the views of the named agents (default: all running). An unresponsive agent's view is empty."""
        asked = [self.agent(name) for name in names] or [agent for agent in self.agents if not agent.ended]
        return {agent.name: agent.view() for agent in asked}

    def histories(self) -> dict[str, list[dict[str, Any]]]:
        """Return every agent's log since it was first started."""
        return {agent.name: agent.history() for agent in self.agents}

    def accusations(self) -> list[dict[str, Any]]:
        """Return every log entry in which a member became suspect or failed."""
        return [
            entry | {"seen_by": agent.name}
            for agent in self.agents
            for event in ("member-suspect", "member-failed")
            for entry in agent.logged(event)
        ]

    def check_running(self) -> None:
        """Check that no agent has exited.

        Raises:
            ExpectationFailed: an agent has exited. The message includes the tail of its log.
        """
        for agent in self.agents:
            if agent.ended:
                raise ExpectationFailed(f"{agent.name} ended: {agent.last_words()}")

    def take_down(self) -> None:
        """Kill the agents that are still running.

        Raises:
            ExpectationFailed: an agent has contained an internal error.
        """
        agents = (*self.agents, *self.others)
        for agent in agents:  # all at once, or the survivors would spend the cores on detecting each exit
            agent.send_signal(signal.SIGKILL)
        for agent in agents:
            agent.kill()
        for agent in agents:
            if not self.expects_errors and (errors := agent.contained_errors()):
                raise ExpectationFailed(f"{agent.name}: {errors[0]['message']}\n{errors[0].get('exception', '')}")


@contextmanager
def running_cluster(directory: Path, count: int, *options: str) -> Iterator[Cluster]:
    """Run a cluster of the given size for the duration of the block."""
    cluster = Cluster(directory, ("--profile", "local", *options))
    try:
        cluster.start(count)
        yield cluster
    finally:
        cluster.take_down()


@contextmanager
def measured_cluster(directory: Path) -> Iterator[Cluster]:
    """Open an empty cluster whose agents run as in production: with the lan profile, and not forked."""
    cluster = Cluster(directory, ("--profile", "lan"), is_forked=False)
    try:
        yield cluster
    finally:
        cluster.take_down()
