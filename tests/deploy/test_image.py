"""The container image: the Dockerfile built by a real builder, and its node run as a container runs it."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from shoal.simulations.processes.network import NamespaceNetwork, address_of, why_not
from tests.deploy.manifest import DEPLOY, read_yaml
from tests.deploy.source import copy_source
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

CERTIFICATES = "etc/ssl/certs/ca-certificates.crt"
BUILD_TIMEOUT_S = 400.0


@dataclass(frozen=True, slots=True)
class Builder:
    """Buildah with a separate store of images, which needs no daemon and no registry."""

    directory: Path

    def command(self, *words: str) -> list[str]:
        """Return a command line of buildah."""
        places = ("--root", f"{self.directory}/images", "--runroot", f"{self.directory}/run")
        return ["buildah", *places, "--storage-driver", "overlay", *words]

    def run(self, *words: str) -> str:
        """Run buildah, which must succeed; return what it printed."""
        done = subprocess.run(
            self.command(*words), capture_output=True, text=True, timeout=BUILD_TIMEOUT_S, check=False,
            env={**os.environ, "BUILDAH_ISOLATION": "chroot"},
        )  # fmt: skip
        assert done.returncode == 0, f"{words[0]}: {done.stdout[-1500:]} {done.stderr[-1500:]}"
        return done.stdout.strip()


@pytest.fixture(scope="module")
def builder() -> Iterator[Builder]:
    """Build the image on Debian's Python: a registry, and the image that it is based on there, are out of reach."""
    if "SHOAL_PACKAGES" not in os.environ:
        pytest.skip("it takes minutes: `make test-packages` runs it")
    if os.geteuid() != 0:
        pytest.skip("building an image on a fresh Debian needs root")
    if missing := [tool for tool in ("buildah", "debootstrap") if shutil.which(tool) is None]:
        pytest.skip(f"{' and '.join(missing)} is not installed")
    with tempfile.TemporaryDirectory(dir="/var/tmp", ignore_cleanup_errors=True) as directory:  # a GiB: not in memory
        yield from _build(Path(directory))


def _build(directory: Path) -> Iterator[Builder]:
    base, builder = directory / "base", Builder(directory)
    made = subprocess.run(
        ["debootstrap", "--variant=minbase", "--include=python3-venv,ca-certificates", "stable", base],
        capture_output=True, text=True, timeout=BUILD_TIMEOUT_S, check=False,
    )  # fmt: skip
    if made.returncode:
        pytest.skip(f"debootstrap could not fetch Debian: {made.stdout[-300:]}")
    shutil.copy(Path("/") / CERTIFICATES, base / CERTIFICATES)  # this machine may reach its packages through a proxy
    try:
        container = builder.run("from", "scratch")
        builder.run("add", "--quiet", container, str(base), "/")
        builder.run("commit", "--quiet", container, "localhost/python")
        source = copy_source(directory / "source")
        arguments = ("--build-arg", "BASE=localhost/python", "--pull-never", "--format", "docker")
        ignored = ("--ignorefile", f"{source}/deploy/Dockerfile.dockerignore")
        builder.run("build", *arguments, *ignored, "-f", f"{source}/deploy/Dockerfile", "-t", "shoal", str(source))
        yield builder
    finally:
        subprocess.run(builder.command("rm", "--all"), capture_output=True, check=False)
        subprocess.run(builder.command("rmi", "--all", "--force"), capture_output=True, check=False)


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
