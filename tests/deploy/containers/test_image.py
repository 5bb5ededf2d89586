"""The container image: the Dockerfile built by a real builder, and its node run as a container runs it."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from shoal.simulations.processes.network import NamespaceNetwork, address_of, why_not
from tests.deploy.containers.images import Builder
from tests.deploy.manifest import DEPLOY, read_yaml
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


@pytest.fixture
def config(builder: Builder) -> dict[str, Any]:
    """Return what the image says about running it."""
    found: dict[str, Any] = json.loads(builder.run("inspect", "--type", "image", "shoal"))["Docker"]["config"]
    return found


def test_image_runs_without_root_and_names_its_volume(builder: Builder, config: dict[str, Any]) -> None:
    assert config["User"] == "10001:10001"
    assert list(config["Volumes"]) == ["/data"]
    assert set(config["ExposedPorts"]) == {"7946/tcp", "7946/udp", "4646/tcp"}
    container = builder.run("from", "--pull-never", "shoal")
    looked = "id -u; ls /source /tools 2>/dev/null; ls /opt/shoal/lib/python*/site-packages | grep -c '^pip' || true"
    assert builder.run("run", container, "--", "sh", "-c", looked).split() == ["10001", "0"]


@pytest.fixture
def network() -> Iterator[NamespaceNetwork]:
    """Make a host for a container, with a way out."""
    if reason := why_not():
        pytest.skip(reason)
    network = NamespaceNetwork(1)
    network.lease(1, address_of(1))
    yield network
    network.take_down()


def test_container_passes_its_health_check(builder: Builder, config: dict[str, Any], network: NamespaceNetwork) -> None:
    """The image's command starts a node with the key that compose.yaml makes, and its health check sees it run."""
    container = builder.run("from", "--pull-never", "shoal")
    entrypoint = read_yaml(DEPLOY / "compose.yaml")["services"]["key"]["entrypoint"]
    for _ in range(2):  # the second time the key is there, and stays
        builder.run("run", container, "--", *entrypoint)

    def command(*words: str) -> list[str]:
        run = ("run", "--isolation", "chroot", "--env", "SHOAL_KEY_FILE=/keys/cluster.key", container, "--")
        return [*network.launcher(1), *builder.command(*run, *words)]

    def is_healthy() -> bool:
        check = command(*config["Healthcheck"]["Test"][1:])
        return subprocess.run(check, capture_output=True, check=False).returncode == 0

    log = builder.directory / "container.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            command(*config["Entrypoint"], *config["Cmd"]), stdout=output, stderr=output, start_new_session=True
        )
    try:
        wait_until(f"the health check passes: {log}", is_healthy)
    finally:
        os.killpg(process.pid, signal.SIGTERM)
        process.wait()
    assert not is_healthy()
