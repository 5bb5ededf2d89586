"""A short test of a real cluster that needs only Shoal's runtime dependencies.

Usage: python smoke.py DIRECTORY [STEP...]. It starts an agent and runs the named steps against it, or all of them.
"""

import asyncio
import os
import pkgutil
import socket
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import shoal
from shoal import blocking
from shoal.client.http import Client
from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.identity import Identity, exchange_key
from shoal.simulations.processes.agent_process import AgentProcess, wait_until

INHERITED = {name: value for name, value in os.environ.items() if name.startswith("PYTHON")}
TIMEOUT_S = 120


def make_agent(name, directory, *options):
    options = ("--profile", "local", "--enable-script-checks", "--acl", *options)
    return AgentProcess(name, directory, options, "127.0.0.1:0", "127.0.0.1:0", environ=INHERITED, is_forked=False)


def run(*command):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout


def run_shoal(*arguments):
    return run(sys.executable, "-m", "shoal", *arguments)


def http(agent):
    """The APIs, the dashboard and the metrics respond."""
    consul = Client(agent.listening["consul_http"], agent.token)
    for path in (
        "/v1/agent/self",
        "/v1/agent/members",
        "/v1/agent/health",
        "/readyz",
        "/openapi.json",
        "/docs",
        "/ui/",
    ):
        agent.client().call("GET", path)
    for path in ("/v1/agent/self", "/v1/agent/host", "/v1/agent/metrics", "/v1/catalog/nodes"):
        assert consul.get(path)
    assert agent.ask("GET", "/no/such/route").status == 404
    assert "shoal_http_requests_total" in agent.metrics()


def checks(agent):
    """HTTP, TCP and script checks pass."""
    consul = Client(agent.listening["consul_http"], agent.token)
    kinds = {"HTTP": f"{agent.url}/livez", "TCP": agent.url.removeprefix("http://"), "Args": ["true"]}
    definitions = [{kind: target, "Interval": "1s"} for kind, target in kinds.items()]
    consul.send("PUT", "/v1/agent/service/register", body={"Name": "web", "Port": 80, "Checks": definitions})
    wait_until("checks pass", lambda: [c["Status"] for c in consul.get("/v1/agent/checks").values()] == ["passing"] * 3)


def embedding(agent):
    """An embedded node joins, exchanges datagrams, publishes a service and leaves."""
    config = shoal.Config.local(
        name="embedded",
        bind="127.0.0.1:0",
        data_dir=agent.directory / "embedded",
        key_file=agent.data_dir / "cluster.key",
        join=[agent.gossip],
    )
    with blocking.Cluster(config) as cluster:
        cluster.joined()
        cluster.publish(shoal.Service(id="cache", name="cache", port=6379))
        wait_until("the service arrives", lambda: "cache" in str(agent.get("/v1/cluster/services")))
    wait_until("the leave arrives", lambda: agent.sees("embedded", "left"))


def cluster(agent):
    """A second agent joins and is killed, and its backup starts as the same member."""
    second = make_agent("n2", agent.directory, "--key-file", str(agent.data_dir / "cluster.key"))
    restored = make_agent("n2", agent.directory / "restored")
    backup = agent.directory / "n2.shoal"
    try:
        second.start(join=[agent.gossip])
        wait_until("n2 joins", lambda: agent.sees("n2", "alive") and second.sees("n1", "alive"))
        assert "n2" in run_shoal("members", "--http", agent.url, "--data-dir", agent.data_dir)
        run_shoal("backup", backup, "--data-dir", second.data_dir)
        second.kill()
        wait_until("n2 fails", lambda: agent.sees("n2", "failed"), TIMEOUT_S)
        run_shoal("restore", backup, "--data-dir", restored.data_dir)
        restored.start(join=[agent.gossip])
        wait_until("n2 returns", lambda: agent.sees("n2", "alive"), TIMEOUT_S)
        assert restored.id == second.id
    finally:
        second.kill()
        restored.kill()


def up(agent):
    """`shoal up` brings up a cluster."""
    assert "alive" in run_shoal("up", "--nodes", "2", "--once", "--base-dir", agent.directory / "up")


def imports(agent):
    """Every module of the product can be imported."""
    for name in ("shoal.api", "shoal.kinship", "shoal.node", "shoal.protocol"):
        for module in pkgutil.walk_packages(import_module(name).__path__, f"{name}."):
            if not module.name.endswith("__main__"):
                import_module(module.name)


def bad_chunk(agent):
    """A chunk must end in CRLF; h11 before 0.16 accepts any two bytes."""
    host, _, port = agent.url.removeprefix("http://").partition(":")
    head = (
        f"POST /v1/agent/join HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {agent.token}\r\n"
        "Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n"
    )
    with socket.create_connection((host, int(port)), TIMEOUT_S) as connection:
        connection.sendall(head.encode() + b"2\r\n{}XX0\r\n\r\n")
        response = connection.makefile("rb").read()
    assert response.startswith(b"HTTP/1.1 400"), response
    assert b"chunk" in response, response


def bad_key(agent):
    """A public key must be in the main subgroup; older PyNaCl accepts the sum of one and the point of order 2."""
    encoded = int.from_bytes(Identity.generate(0, bytes).public_key, "little")
    sign, y = divmod(encoded, 2**255)
    negated = (1 - sign) * 2**255 + (2**255 - 19 - y)  # (x, y) + (0, -1) = (-x, -y)
    try:
        exchange_key(negated.to_bytes(32, "little"))
    except MalformedMessage:
        return
    raise AssertionError("a key outside the main subgroup was accepted")


def simulation(agent):
    """The simulated event loop builds on both asyncio and Trio."""
    from shoal.testing import simulate

    async def program(cluster):
        await asyncio.sleep(60)
        await cluster.register("web", 80)

    async def script(sim):
        sim.run_asyncio(program, "n1")
        return await sim.wait_until(lambda: sim["n2"].node.instances("web"))

    assert round(simulate(script, 2).value) == 60


STEPS = {
    step.__name__: step for step in (http, checks, embedding, cluster, up, imports, bad_chunk, bad_key, simulation)
}


def main(directory, *names):
    agent = make_agent("n1", Path(directory), "--consul-http", "127.0.0.1:0")
    try:
        agent.start()
        for name in names or STEPS:
            STEPS[name](agent)
    finally:
        agent.kill()
    assert "Traceback" not in agent.stderr() + agent.log_path.read_text(), agent.last_words()


if __name__ == "__main__":
    main(*sys.argv[1:])
