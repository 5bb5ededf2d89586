"""The commands of the Docker and Compose guides, under a real Docker engine."""

import json
import shutil
import time
from dataclasses import replace
from functools import partial

import pytest

from tests.deploy.containers.namespace import TIMEOUT_S, guide
from tests.deploy.containers.sandbox import open_sandbox
from tests.deploy.manifest import DEPLOY
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

NODES = {"n1", "n2", "n3"}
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


def test_guide_from_start_to_removal(shell):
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

    run(*guide("Remove the Compose cluster"))
    assert run("docker ps --all --quiet; docker volume ls --quiet") == ""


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
