"""`python -m benchmarks startup`: what an agent costs to start and to serve HTTP, compared with the previous release.

Both trees run under the same interpreter and libraries, so that only Shoal's own code differs. They take turns within
each round, and a ratio is the median of the rounds' ratios, which cancels slow changes in the machine's speed.
"""

import json
import os
import shutil
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from http.client import HTTPConnection
from itertools import pairwise
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory

import click

from shoal.api.http.server.connection_limit import allowed_connections
from shoal.api.http.server.head_cache import CACHED_HEAD_SIZE_MAX
from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.http_load import best_client
from shoal.benchmarks.launched_agent import POLL_S, READY_POLL_S, TIMEOUT_S, LaunchedAgent, Program
from shoal.benchmarks.micro.material import make_author
from shoal.benchmarks.micro.peer import PlayedMember, bound_socket
from shoal.benchmarks.process_cost import read_bound_ports, read_cpu_s, read_cpu_with_children_s, read_memory_mib
from shoal.benchmarks.production_host import running_host
from shoal.benchmarks.release import previous_release, trees_with_release
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.node.storage.key_file import read_key_file, write_key_file
from shoal.protocol.address import Address
from shoal.protocol.ulid import MemberId, parse_ulid
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until
from shoal.simulations.processes.child import signals_interrupt

ROWS = (
    ("agent", "CPU time until an agent has served its first reads", "s"),
    ("gossip", "CPU time until a restarted agent's first ack", "s"),
    ("restart", "Restart, from exec to the first ack", "s"),
    ("ack", "Longest gap between acks in the next second", "ms"),
    ("members", "`shoal members`, from exec to exit", "s"),
    ("memory", "Memory (RSS) after serving the dashboard, `/metrics` and Consul's API", "MiB"),
    ("join", "Production host: CPU time until it has joined with a token and serves HTTPS", "s"),
    ("host", "Production host: memory (RSS) after ordinary use", "MiB"),
    ("relaunch", "Production host: CPU time until it serves HTTPS after a restart", "s"),
    ("ready", "Six agents restart on one core: from listening to ready", "s"),
    ("return", "Six agents restart on one core: from exec to ready", "s"),
    ("rate", "Repeated reads", "/s"),
    ("repeated", "CPU per repeated read", "µs"),
    ("uncached", "CPU per uncached read", "µs"),
    ("idle", "Idle CPU in a cluster of two", "ms/s"),
    ("wake", "Waking 1,000 blocking queries, until the last response", "s"),
    ("failed", "Failed probes in all rounds", ""),
)
TARGETS = {
    "agent": 1.15,
    "gossip": 1.25,
    "memory": 1.05,
    "host": 1.05,
    "relaunch": 1.15,
    "ready": 1.5,
    "repeated": 1.15,
    "uncached": 1.15,
    "idle": 1.5,
}
"""The upper bounds, as ratios to the release. They allow for each row's noise, so only a regression exceeds them."""
KEY_FILE_NAME = "cluster.key"
OTHER_READS = ("/ui/", "/metrics", "/v1/health/service/web")
RESTARTING_COUNT = 6
IDLE_S = 4.0
"""Several probe intervals, because an idle agent can sleep through a whole one."""
LOAD_S = 1.0
"""Many short turns give a steadier ratio than a few long ones."""
QUERY_COUNT = 1_000

Readings = dict[str, float]
Round = Callable[[], Readings]
Part = Callable[[Program], AbstractContextManager[Round]]
"""Starts what all rounds of one program share, and provides the function that runs one round."""


@contextmanager
def _running_cluster(program: Program, size: int) -> Iterator[list[LaunchedAgent]]:
    """Start agents that join through the first, and wait until all are ready."""
    with TemporaryDirectory(prefix="shoal-") as directory, ExitStack() as stack:
        write_key_file(key_file := Path(directory, KEY_FILE_NAME))
        agents: list[LaunchedAgent] = []
        for number in range(1, size + 1):
            join = [f"--join={agents[0].gossip}"] if agents else []
            agent = LaunchedAgent(program, Path(directory), f"n{number}", f"--key-file={key_file}", *join)
            agent.start()
            agents.append(stack.enter_context(closing(agent)))
            if number == 1:
                agent.wait_until_ready()
        for agent in agents[1:]:
            agent.wait_until_ready()
        yield agents


def _in_cluster(measure: Callable[[list[LaunchedAgent]], Readings], size: int) -> Part:
    """Return a part whose rounds all use the same cluster."""

    @contextmanager
    def part(program: Program) -> Iterator[Round]:
        with _running_cluster(program, size) as agents:
            yield partial(measure, agents)

    return part


@contextmanager
def _production(program: Program) -> Iterator[Round]:
    """Each round has its own cluster, because a host joins only once."""
    yield partial(_measure_production, program)


def _measure_production(program: Program) -> Readings:
    """Let a host join with a token, use it, and restart it."""
    with running_host(program) as host:
        readings = {"join": read_cpu_with_children_s(host.process.pid)}
        host.use()
        readings["host"] = read_memory_mib(host.process.pid)[0]

        host.process.terminate()
        host.process.wait(TIMEOUT_S)
        host.close()
        host.start()
        host.wait_until_serving()
        return readings | {"relaunch": read_cpu_with_children_s(host.process.pid)}


def _measure_launch(agents: list[LaunchedAgent]) -> Readings:
    """Restart a lone agent twice: once to read from it, and once to ping it."""
    [agent] = agents
    # Otherwise the agent would remember the member that pinged it in the previous round, and wait for it to return.
    agent.close()
    shutil.rmtree(agent.data_dir)
    agent.start()
    agent.wait_until_ready()

    agent.close()
    agent.start()
    agent.wait_for(agent.client.members)
    agent.wait_for(lambda: agent.consul_client.call("GET", "/v1/catalog/services"))
    readings = {"agent": read_cpu_s(agent.process.pid)}
    for path in OTHER_READS:
        agent.consul_client.call("GET", path)
    readings["memory"] = read_memory_mib(agent.process.pid)[0]

    began = time.monotonic()
    agent.program.run("members", "--http", str(agent.http), "--data-dir", str(agent.data_dir))
    readings["members"] = time.monotonic() - began
    return readings | _measure_acks(agent)


def _measure_acks(agent: LaunchedAgent) -> Readings:
    """Restart an agent, and ping it until it acks and for one more second."""
    identity, keyring = agent.client.identity(), read_key_file(agent.directory / KEY_FILE_NAME)
    connection, address = bound_socket()
    author, member_id = replace(make_author(keyring, 0), address=address), MemberId(parse_ulid(identity["peer_id"]))
    target = replace(author.record(), id=member_id, public_key=identity["public_key"], address=agent.gossip)
    peer = PlayedMember(author, keyring, connection, target)

    def is_acked() -> bool:
        peer.ping()
        time.sleep(POLL_S)
        return bool(peer.answer_waiting())

    with connection:
        agent.close()
        agent.start()
        readings = {"restart": agent.wait_for(is_acked, poll_s=0), "gossip": read_cpu_s(agent.process.pid)}
        acked_at = [time.monotonic()]
        while acked_at[-1] < acked_at[0] + 1:
            agent.wait_for(is_acked, poll_s=0)
            acked_at.append(time.monotonic())
    return readings | {"ack": 1e3 * max(later - earlier for earlier, later in pairwise(acked_at))}


def _measure_readiness(agents: list[LaunchedAgent]) -> Readings:
    """Restart all agents but the seed at once, on one core. The times are means over those agents."""
    restarting = agents[1:]
    for agent in restarting:
        agent.process.terminate()
    for agent in restarting:
        agent.process.wait(TIMEOUT_S)
        agent.close()
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})  # children inherit it
    try:
        for agent in restarting:
            agent.start()
    finally:
        os.sched_setaffinity(0, cores)
    with ThreadPoolExecutor(len(restarting)) as pool:
        times = list(pool.map(_time_listening_and_ready, restarting))
    return {
        "ready": mean(ready_s - listening_s for listening_s, ready_s in times),
        "return": mean(ready_s for _, ready_s in times),
    }


def _time_listening_and_ready(agent: LaunchedAgent) -> tuple[float, float]:
    """Return the seconds from exec until the gossip port is bound, and until `/readyz` succeeds."""
    listening_s = agent.wait_for(lambda: agent.gossip.port in read_bound_ports(os.getpid()), READY_POLL_S)
    return listening_s, agent.wait_until_ready()


def _measure_reads(agents: list[LaunchedAgent]) -> Readings:
    agent = agents[-1]
    readings = {}
    for key, query in (("uncached", f"?pad={'x' * CACHED_HEAD_SIZE_MAX}"), ("repeated", "")):
        before_s = read_cpu_s(agent.process.pid)
        load = best_client()[1](agent.consul.port, f"/v1/agent/members{query}", 16, LOAD_S)
        readings[key] = 1e6 * (read_cpu_s(agent.process.pid) - before_s) / load.answers
    return readings | {"rate": load.rate}


def _measure_waiting(agents: list[LaunchedAgent]) -> Readings:
    def count_failed_probes() -> float:
        return sum(_metric(one.client, "shoal_probe_failures_total") for one in agents)

    agent = agents[-1]
    failed_before = count_failed_probes()
    time.sleep(1)  # gossip about the join dies down
    before_s = read_cpu_s(agent.process.pid)
    time.sleep(IDLE_S)
    idle = 1e3 * (read_cpu_s(agent.process.pid) - before_s) / IDLE_S
    wake_s = _wake_queries(agent.consul_client, agent.consul)
    return {"idle": idle, "wake": wake_s, "failed": count_failed_probes() - failed_before}


PARTS: dict[str, tuple[Part, int]] = {
    "launch": (_in_cluster(_measure_launch, 1), 5),
    "production": (_production, 3),
    "ready": (_in_cluster(_measure_readiness, 1 + RESTARTING_COUNT), 3),
    "reads": (_in_cluster(_measure_reads, 2), 7),
    "waiting": (_in_cluster(_measure_waiting, 2), 2),
}
"""Each part, and its default number of rounds."""


@click.command("startup")
@click.option("--only", type=click.Choice(list(PARTS)), multiple=True, help="Run only this part. Repeatable.")
@click.option("--rounds", type=click.IntRange(1), metavar="N", help="Rounds of each part (default: 2 to 7).")
@click.option("--executable", type=click.Path(exists=True, dir_okay=False), metavar="FILE",
              help="Measure this installed `shoal`, such as /usr/bin/shoal, instead of this tree.")  # fmt: skip
@tiny_option
@json_option
def command(only: tuple[str, ...], rounds: int | None, executable: str | None, is_tiny: bool, as_json: bool) -> int:
    """Measure startup times, and an agent's CPU and memory use while it serves HTTP.

    All are compared with the previous release if it is in the git history.
    """
    machine = this_machine()
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as directory:
            trees = trees_with_release(previous_release(), Path(directory))
            programs = {name: Program.from_tree(tree) for name, tree in trees.items()}
            if executable is not None:
                programs["shoal"] = Program((str(Path(executable).absolute()),), {})
            for part in dict.fromkeys(only or PARTS):
                for name, readings in _run_part(part, programs, 1 if is_tiny else rounds):
                    for key, value in readings.items():
                        samples[key][name].append(value)
    except (OSError, ClientError, ExpectationFailed, subprocess.SubprocessError) as error:
        raise click.ClickException(str(error)) from None
    figures = [one for key, _, unit in ROWS if key in samples for one in summarize(key, unit, samples[key])]
    if as_json:
        print(json.dumps({"machine": machine.as_json(), "figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def _run_part(part: str, programs: Mapping[str, Program], rounds: int | None) -> Iterator[tuple[str, Readings]]:
    """Yield a program's name and its readings for each turn."""
    prepare, default_rounds = PARTS[part]
    with ExitStack() as stack:
        turns = [(name, stack.enter_context(prepare(program))) for name, program in programs.items()]
        for _ in range(rounds or default_rounds):
            for name, measure in turns:
                yield name, measure()
            turns.reverse()  # so that neither tree always goes first


def summarize(key: str, unit: str, samples: Mapping[str, list[float]]) -> Iterator[Figure]:
    """Yield one row's figure for each tree, and then their ratio if the release was measured."""
    if key == "failed":
        for name, counts in samples.items():
            yield figure(f"{name}: {key}", unit, [sum(counts)], at_most=0 if name == "shoal" else None)
        return
    for name, values in samples.items():
        yield figure(f"{name}: {key}", unit, values)
    for release in samples.keys() - {"shoal"}:
        ratios = [ours / theirs for ours, theirs in zip(samples["shoal"], samples[release], strict=True)]
        yield figure(f"ratio: {key}", "", ratios, at_most=TARGETS.get(key))


def _wake_queries(client: Client, address: Address) -> float:
    """Wake `QUERY_COUNT` blocking queries with one write, and return the seconds until all have responses."""
    allowed_connections(QUERY_COUNT)  # raises this process's limit of open files
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(HTTPConnection(*address, TIMEOUT_S))) for _ in range(QUERY_COUNT)]
        index = client.services()["index"]
        for number, connection in enumerate(connections):
            connection.request("GET", f"/v1/cluster/services?index={index}", headers={"X-Uncached": str(number)})
        wait_until("the queries wait", lambda: _metric(client, "shoal_http_waiting_requests") == QUERY_COUNT)
        began = time.monotonic()
        client.register("web")
        if not all(b'"web"' in connection.getresponse().read() for connection in connections):
            raise click.ClickException("a blocking query missed the change")
        duration_s = time.monotonic() - began
    client.deregister("web")
    time.sleep(2)  # a probe that was delayed has time to fail
    return duration_s


def _metric(client: Client, name: str) -> float:
    return float(client.metrics().partition(f"\n{name} ")[2].split()[0])
