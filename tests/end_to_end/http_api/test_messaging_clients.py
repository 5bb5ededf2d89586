"""User events, queries and direct messages between real agents, through the client, the CLI and Consul's CLI."""

import base64
import json
import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

import pytest
import trio

from shoal.client import AsyncClient, RefusedError
from shoal.simulations.processes.cluster import Cluster
from tests.clients.client_process import find_program
from tests.support.consul_cluster import consul_port, get, running_consul_cluster
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

BINARY = bytes(range(256))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_consul_cluster(tmp_path_factory.mktemp("messaging"), 3) as running:
        yield running


def test_a_burst_arrives_whole_and_in_order(cluster: Cluster) -> None:
    first, second, _ = (agent.client() for agent in cluster.agents)
    payloads = [BINARY * 32, *(b"%d" % number for number in range(300))]
    with second.subscribe("burst") as events:
        first.fire("other")
        for payload in payloads:
            first.fire("burst", payload)
        received = list(islice(events, len(payloads)))
    assert [(event["sender"], event["payload"]) for event in received] == [("n1", payload) for payload in payloads]
    assert second.user_events("burst", limit=2)["events"] == received[-2:]
    with second.subscribe("burst", replay=True) as events:
        assert next(events) == received[0]


def test_event_command_reads_a_file_and_filters(cluster: Cluster, tmp_path: Path) -> None:
    first, second, third = cluster.agents
    (tmp_path / "payload").write_bytes(BINARY)
    with second.client().subscribe("file") as chosen, third.client().subscribe("file") as other:
        fired = first.shoal("event", "file", "--file", str(tmp_path / "payload"), "--node", "n2", "--json")
        assert first.shoal("event", "file", "for all").returncode == 0
        event = next(chosen)
        assert (event["id"], event["payload"]) == (json.loads(fired.stdout)["id"], BINARY)
        assert next(other)["payload"] == b"for all"


def test_query_command_names_those_that_did_not_respond(cluster: Cluster) -> None:
    first, second, third = cluster.agents
    assert first.shoal("query", "load").returncode == 1
    with ThreadPoolExecutor() as pool, second.client().respond("load") as queries:
        pool.submit(lambda: [query.respond(query.payload + b"\x1b") for query in queries])
        result = first.shoal("query", "load", "high")
        assert (result.returncode, result.stdout) == (0, "n2: high\\x1b\n")
        assert "n3" in result.stderr
        with third.client().respond("load"):
            result = first.shoal("query", "load", "--timeout", "2s", "--json")
    done = json.loads(result.stdout.splitlines()[-1])
    assert (result.returncode, done["responded"], done["declined"], done["unfinished"]) == (1, ["n2"], ["n1"], ["n3"])


def test_async_client_queries_and_sends(cluster: Cluster) -> None:
    first, second, _ = (AsyncClient(agent.url, token=agent.token) for agent in cluster.agents)

    async def main() -> None:
        async with second.respond() as queries, first.query("dump", nodes=["n2"], timeout=10) as progress:
            await (await anext(queries)).respond(BINARY * 256)
            items = {item["event"]: item async for item in progress}
        assert (items["response"]["payload"], items["done"]["responded"]) == (BINARY * 256, ["n2"])
        await first.send("n2", BINARY * 256)
        first.client.send("n2", b"second")
        async with second.messages() as inbox:
            received = [await anext(inbox), await anext(inbox)]
        assert [(one["sender"], one["payload"]) for one in received] == [("n1", BINARY * 256), ("n1", b"second")]
        with pytest.raises(RefusedError) as refused:
            await first.send("nobody", b"")
        assert refused.value.status == 404

    trio.run(main)


def test_consul_watch_gets_each_event_once(cluster: Cluster, tmp_path: Path) -> None:
    consul, runs = find_program("consul"), tmp_path / "runs"
    first, second, third = cluster.agents
    environ = os.environ | {"CHECKPOINT_DISABLE": "1"}

    def fire(*arguments: str) -> None:
        command = [consul, "event", f"-http-addr=127.0.0.1:{consul_port(first)}", *arguments]
        subprocess.run(command, env=environ, check=True, capture_output=True, timeout=30)

    def batches() -> list[list[bytes]]:
        lines = runs.read_text().split("\n")[:-1] if runs.exists() else []
        return [[base64.b64decode(event["Payload"]) for event in json.loads(line)] for line in lines]

    address = f"-http-addr=127.0.0.1:{consul_port(second)}"
    command = [consul, "watch", address, "-type=event", "-name=deploy", "cat >> runs"]
    with running(command, env=environ, cwd=tmp_path):
        wait_until("the handler has run at the start", batches)
        fire("-name=deploy", "v1")
        wait_until("the handler has run for v1", lambda: len(batches()) > 1)
        fire("-name=restart", "no")
        fire("-name=deploy", "-node=^n3$", "v2")
        fire("-name=deploy", "v3")
        wait_until("the handler has run for v3", lambda: len(batches()) > 2)
    assert batches() == [[], [b"v1"], [b"v3"]]
    wait_until("n3 lists all three", lambda: len(get(third, "event/list", name="deploy")) == 3)
