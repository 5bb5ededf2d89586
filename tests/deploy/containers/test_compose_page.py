"""The commands of the Docker and Compose guides, under a real Docker engine."""

import json
import shutil
import time
from dataclasses import replace
from functools import partial
from ipaddress import ip_network

import pytest

from tests.deploy.containers.namespace import HTTP_PORT, TIMEOUT_S, guide
from tests.deploy.containers.sandbox import open_sandbox
from tests.deploy.manifest import DEPLOY
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

NODES = {"n1", "n2", "n3"}
GOSSIP_PORT = 7946
NEWCOMER_S = 60
"""For how long the members ignore a node's key changes."""

wait = partial(wait_until, timeout_s=TIMEOUT_S, poll_max_s=2.0)


@pytest.fixture(scope="module")
def docker(runtimes, builder):
    with open_sandbox("docker", [builder.save("shoal:latest")]) as sandbox:
        yield sandbox


@pytest.fixture
def shell(docker, tmp_path):
    shutil.copytree(DEPLOY, tmp_path / "deploy")
    return replace(docker, cwd=tmp_path)


def health(shell, container):
    return shell.run(f"docker inspect --type container --format '{{{{.State.Health.Status}}}}' {container}").strip()


def address_of(shell, container):
    template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    return shell.run(f"docker inspect --type container --format '{template}' {container}").strip()


def test_guide_from_start_to_removal(shell):
    """The guide's commands run inside the containers, so only gossip crosses the network."""
    with shell.capture() as traffic:
        run = follow_compose_guide(shell)
        tokens = [run(f"docker compose exec {node} cat /data/admin.token") for node in NODES]
        addresses = {address_of(shell, f"shoal-{node}-1") for node in NODES}
    assert traffic.leaks(*tokens) == []
    assert traffic.clients(GOSSIP_PORT) >= addresses

    run(*guide("Remove the Compose cluster"))
    assert run("docker ps --all --quiet; docker volume ls --quiet") == ""


def follow_compose_guide(shell):
    """Return a function that runs further commands with the guide's variables."""
    export, _, start = guide("Compose")[0].partition("\n")
    start = start.replace("--build", "--no-build")  # the sandbox reaches no registry

    def run(script):
        return shell.run(f"{export}\n{script}")

    def live_members():
        members = json.loads(run("docker compose exec n1 shoal members --json"))
        return {one["name"]: one["id"] for one in members if one["status"] == "alive"}

    assert set(run(start).split()) >= NODES
    ids = live_members()
    run("docker compose exec n2 shoal services register web --port 80")
    run(start.replace("--no-build", "--no-build --force-recreate"))
    assert live_members() == ids
    assert "web" in run("docker compose exec n3 shoal services")

    rotate, copy_key, restart = guide("Rotate the key in Compose")
    time.sleep(NEWCOMER_S)
    run(rotate)
    run("docker compose rm --stop --force n3; docker volume rm shoal_n3; docker compose up --no-build --detach")
    wait("Docker has checked n3", lambda: health(shell, "shoal-n3-1") != "starting")
    assert health(shell, "shoal-n3-1") == "unhealthy"
    assert health(shell, "shoal-n1-1") == "healthy"

    run(copy_key + restart)
    wait("n3 is healthy", lambda: health(shell, "shoal-n3-1") == "healthy")
    wait("n3 is a new member", lambda: live_members().get("n3") not in (None, ids["n3"]))
    return run


@pytest.mark.parametrize("access", ["ro", "rw"])
@pytest.mark.parametrize(("owner", "mode"), [(0, "600"), (0, "644"), (1000, "600"), (1000, "644")])
def test_key_file_with_the_wrong_owner_names_the_right_one(shell, owner, mode, access):
    shell.run(f"shoal keys new cluster.key; chown {owner} cluster.key; chmod {mode} cluster.key")
    mount = f"--volume $PWD/cluster.key:/keys/cluster.key:{access}"
    failed = shell.attempt(f"docker run --rm {mount} --env SHOAL_KEY_FILE=/keys/cluster.key shoal")
    assert "chown 10001 " in failed.stderr


@pytest.mark.parametrize("owner", [0, 1000])
def test_data_directory_with_the_wrong_owner_names_the_right_one(shell, owner):
    failed = shell.attempt(f"install --directory --owner {owner} data; docker run --rm --volume $PWD/data:/data shoal")
    assert "10001 /data" in failed.stderr


def test_guide_mounts_a_key_file(shell):
    shell.run("shoal keys new cluster.key")
    try:
        shell.run(*guide("Mount a key file"))
        wait("the container is healthy", lambda: health(shell, "shoal") == "healthy")
    finally:
        shell.attempt("docker rm --force shoal; docker volume rm shoal")


@pytest.fixture
def seed(shell):
    """Run the first host of a cluster with a CA on Docker's machine, and return its address on the bridge."""
    address = shell.run("docker network inspect bridge --format '{{(index .IPAM.Config 0).Subnet}}'")
    address = str(next(ip_network(address.strip()).hosts()))
    shell.run("shoal init --tls etc")
    agent = f"exec shoal agent --config etc/shoal.toml --data-dir data --advertise {address}"
    with shell.background(agent, shell.cwd / "seed.log"):
        wait("the seed is ready", lambda: not shell.attempt("SHOAL_DATA_DIR=data shoal health").returncode)
        shell.run("cp data/cluster.key .; chown 10001 cluster.key; SHOAL_DATA_DIR=data shoal keys ca > ca.pem")
        yield address
    shell.attempt("docker rm --force shoal; docker volume rm shoal")


def test_guide_serves_other_hosts_without_exposing_their_token(shell, seed):
    (start,) = guide("Serve other hosts")
    without_ca = start.replace("--env SHOAL_HTTP_TLS_CA=/keys/ca.pem", "").replace("--detach", "--rm")
    refused = shell.attempt(f"SEED={seed}\n{without_ca}")
    assert refused.returncode
    assert "TLS" in refused.stderr

    with shell.capture() as traffic:
        shell.run(f"SEED={seed}\n{start}")
        wait("the container is healthy", lambda: health(shell, "shoal") == "healthy")
        options = "--cluster --operator-key etc/operator.key --name operator --scope admin"
        token = shell.run(f"SHOAL_DATA_DIR=data shoal token create {options}").strip()
        address = f"{address_of(shell, 'shoal')}:{HTTP_PORT}"
        client = f"SHOAL_TOKEN={token} SHOAL_CA_FILE=ca.pem SHOAL_HTTP_ADDR={address} shoal"
        wait("the container accepts the token", lambda: not shell.attempt(f"{client} members").returncode)
        assert json.loads(shell.attempt(f"{client} status --json").stdout)["security"]["operator_key"]
        assert "cleartext" not in shell.run(f"{client} config monitoring 2>&1")
        admin_tokens = shell.run("cat data/admin.token; echo; docker exec shoal cat /data/admin.token").split()
    assert traffic.leaks(token, *admin_tokens) == []
    assert seed in traffic.tls_clients(HTTP_PORT)
    assert address in (shell.cwd / "monitoring/prometheus.yml").read_text()
    assert "http://" not in (shell.cwd / "monitoring/prometheus.yml").read_text()
