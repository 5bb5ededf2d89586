"""`python -m benchmarks startup [--tiny] [--json]`: what an agent costs to start and to serve HTTP.

This tree and a released commit take turns under the same interpreter and libraries, so that only Shoal's own code
differs. The first round is discarded because it compiles the bytecode.
"""

import json
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import replace
from http.client import HTTPConnection
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.api.http.server.connection import CACHED_HEAD_SIZE_MAX
from shoal.api.http.server.connection_limit import allowed_connections
from shoal.api.native.answers import IdentityAnswer
from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.compare.products.node_process import NodeProcess
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.http_load import best_client
from shoal.benchmarks.micro.material import make_author
from shoal.benchmarks.micro.peer import PlayedMember, bound_socket
from shoal.benchmarks.process_cost import read_memory_mib, read_used
from shoal.benchmarks.release import SHOAL, trees_with_release
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.node.storage.key_file import read_key_file, write_key_file
from shoal.protocol.address import Address
from shoal.protocol.ulid import MemberId, parse_ulid
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until
from shoal.simulations.processes.child import child_environ, signals_interrupt
from shoal.simulations.processes.port_block import free_port

RELEASE = "0.1.0-build3"
ROWS = (
    ("restart", "Restart, from exec to the first ack", "s"),
    ("ack", "Longest gap between acks in the next second", "ms"),
    ("agent", "CPU time of `shoal agent` until its first HTTP response", "s"),
    ("members", "`shoal members`, from exec to exit", "s"),
    ("memory", "Memory (RSS) after serving the dashboard, `/metrics` and Consul's API", "MiB"),
    ("idle", "Idle CPU in a cluster of two", "ms/s"),
    ("rate", "Repeated reads", "/s"),
    ("repeated", "CPU per repeated read", "µs"),
    ("uncached", "CPU per uncached read", "µs"),
    ("wake", "Waking 1,000 blocking queries, until the last response", "s"),
    ("failed", "Failed probes in all rounds", ""),
)
TARGETS = {
    "restart": (1, 0),
    "memory": (1, 0),
    "idle": (1.1, 0),
    "repeated": (1.1, 0),
    "uncached": (1, 600),
    "failed": (0, 0),
}
"""The upper bounds: a multiple of the release's figure, plus a constant."""
ROUNDS = 5
IDLE_S = 10.0
TINY_IDLE_S = 3.0
"""Several probe intervals, because an idle agent can sleep through a whole one."""
QUERY_COUNT = 1_000
TIMEOUT_S = 60.0
POLL_S = 0.005


@click.command("startup")
@tiny_option
@json_option
def command(is_tiny: bool, as_json: bool) -> int:
    """Measure startup times, and an agent's CPU and memory use while it serves HTTP.

    All are compared with release 0.1.0-build3 if it is in the git history.
    """
    machine = this_machine()
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as name:
            trees = trees_with_release(RELEASE, Path(name))
            figures = list(_compare(trees, 1 if is_tiny else ROUNDS, TINY_IDLE_S if is_tiny else IDLE_S))
    except (OSError, ClientError, ExpectationFailed, subprocess.SubprocessError) as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        print(json.dumps({"machine": machine.as_json(), "figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def _compare(trees: Mapping[str, Path], rounds: int, idle_s: float) -> Iterator[Figure]:
    for tree in trees.values():
        _measure(tree, 0.1)
    samples = [{name: _measure(tree, idle_s) for name, tree in trees.items()} for _ in range(rounds)]
    for key, _, unit in ROWS:
        at_most = None
        for name in reversed(list(trees)):  # the release comes first, because it sets the target
            values = [sample[name][key] for sample in samples]
            yield (
                found := figure(f"{name}: {key}", unit, [sum(values)] if key == "failed" else values, at_most=at_most)
            )
            if key in TARGETS:
                at_most = TARGETS[key][0] * found.median + TARGETS[key][1]


def _measure(tree: Path, idle_s: float) -> dict[str, float]:
    """Run one round with the agents and the `shoal members` of a source tree."""
    environ = {"PYTHONPATH": str(tree)}
    gossip, http, other_http, consul = (Address("127.0.0.1", free_port()) for _ in range(4))
    client = Client(f"http://{http}")
    with TemporaryDirectory(prefix="shoal-") as directory:
        write_key_file(key_file := Path(directory, "cluster.key"))

        def start(name: str, flags: str) -> closing[NodeProcess]:
            common = ("--name", name, "--data-dir", f"{directory}/{name}", "--key-file", str(key_file))
            return closing(NodeProcess(name, [*SHOAL, "agent", *common, *flags.split()], environ))

        with start("n1", f"--bind {gossip} --http {http}") as agent:
            _wait_for_response(agent, client)
            cpu_s, began = read_used(agent.pid).cpu_s, time.monotonic()
            members = [*SHOAL, "members", "--http", str(http), "--data-dir", f"{directory}/n1"]
            subprocess.run(
                members, env=child_environ() | environ, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S
            )
            readings, identity = {"agent": cpu_s, "members": time.monotonic() - began}, client.identity()
            with start("n2", f"--bind 127.0.0.1:0 --join {gossip} --http {other_http} --consul-http {consul}") as other:
                _wait_for_response(other, other_client := Client(f"http://{other_http}"))
                readings |= _measure_serving(other.pid, consul, idle_s)
                readings["failed"] = sum(_metric(one, "shoal_probe_failures_total") for one in (client, other_client))
        with start("n1", f"--bind {gossip} --http {http}") as agent:
            return readings | _measure_acks(agent, key_file, identity, gossip)


def _measure_serving(pid: int, address: Address, idle_s: float) -> dict[str, float]:
    client = Client(f"http://{address}")
    for path in ("/ui/", "/v1/cluster/members", "/metrics", "/v1/catalog/services", "/v1/health/service/web"):
        client.call("GET", path)
    time.sleep(idle_s / 3)  # gossip about the join dies down
    before = read_used(pid)
    time.sleep(idle_s)
    readings = {"idle": 1e3 * read_used(pid).cpu_s_since(before) / idle_s, "memory": read_memory_mib(pid)[0]}
    for key, query in (("uncached", f"?pad={'x' * CACHED_HEAD_SIZE_MAX}"), ("repeated", "")):
        before = read_used(pid)
        load = best_client()[1](address.port, f"/v1/agent/members{query}", 16, 2.0)
        readings[key] = 1e6 * read_used(pid).cpu_s_since(before) / load.answers
    return readings | {"rate": load.rate, "wake": _wake_queries(client, address)}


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
    time.sleep(2)  # a probe that was delayed has time to fail
    return duration_s


def _metric(client: Client, name: str) -> float:
    return float(client.metrics().partition(f"\n{name} ")[2].split()[0])


def _measure_acks(agent: NodeProcess, key_file: Path, identity: IdentityAnswer, gossip: Address) -> dict[str, float]:
    """Ping a starting agent until it acks, and for one more second, during which it imports Quart."""
    keyring, (connection, address) = read_key_file(key_file), bound_socket()
    author, member_id = replace(make_author(keyring, 0), address=address), MemberId(parse_ulid(identity["peer_id"]))
    target = replace(author.record(), id=member_id, public_key=identity["public_key"], address=gossip)
    peer, acked_at = PlayedMember(author, keyring, connection, target), list[float]()
    with connection:
        while not acked_at or acked_at[-1] < acked_at[0] + 1:
            if time.monotonic() > agent.started_at + TIMEOUT_S:
                raise click.ClickException("the restarted agent does not ack")
            peer.ping()
            time.sleep(POLL_S)
            if peer.answer_waiting():
                acked_at.append(time.monotonic())
    return {"restart": acked_at[0] - agent.started_at, "ack": 1e3 * max(b - a for a, b in pairwise(acked_at))}


def _wait_for_response(agent: NodeProcess, client: Client) -> None:
    while True:
        try:
            client.members()
        except ClientError as error:
            if agent.has_ended() or time.monotonic() > agent.started_at + TIMEOUT_S:
                agent.read_lines()
                raise click.ClickException(f"the agent did not start: {' '.join(agent.last_lines) or error}") from None
            time.sleep(POLL_S)
        else:
            return
