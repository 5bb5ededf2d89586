"""The Debian package on a machine with systemd: installed, started, reloaded, upgraded while it runs, and purged."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.machine import Machine, running_machine, why_no_machine
from tests.deploy.manifest import DEPLOY
from tests.deploy.source import copy_source
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

BUILD_TIMEOUT_S = 600.0
OWN_OF_DPKG = ("/var/lib/dpkg/status-old", "/var/log/", "/var/cache/man/")
OWN_OF_USERS = ("/etc/passwd-", "/etc/group-", "/etc/shadow-", "/etc/gshadow-")
"""Backups that every change of a user leaves."""


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the package from a copy of the source tree."""
    if "SHOAL_PACKAGES" not in os.environ:
        pytest.skip("it takes minutes: `make test-packages` runs it")
    if shutil.which("dpkg-deb") is None or not Path("/usr/bin/python3").exists():
        pytest.skip("no Debian here: dpkg-deb or its Python is missing")
    source = copy_source(tmp_path_factory.mktemp("package") / "source")
    environ = {key: value for key, value in os.environ.items() if key != "MAKEFLAGS"}
    built = run("make", "deb", cwd=source, env=environ, timeout_s=BUILD_TIMEOUT_S)
    assert built.returncode == 0, built.stderr[-3000:]
    (package,) = (source / "dist").glob("shoal_*.deb")
    return package


@pytest.fixture(scope="module")
def machine(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """Run a machine that has the package and a later version of it at hand, and neither installed."""
    if reason := why_no_machine():
        pytest.skip(reason)
    with ExitStack() as stack:
        try:
            machine = stack.enter_context(running_machine(tmp_path_factory.mktemp("machine")))
        except ExpectationFailed as error:
            pytest.skip(str(error))
        shutil.copy(package, machine.shared / "shoal.deb")
        _repack(package, machine.shared / "later.deb")
        yield machine


def _repack(package: Path, later: Path) -> None:
    """Write the same package with a higher version."""
    tree = later.parent / "later"
    subprocess.run(["dpkg-deb", "-R", package, tree], check=True)
    control = tree / "DEBIAN" / "control"
    control.write_text(control.read_text().replace("\nVersion: ", "\nVersion: 1:"))
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Znone", "-b", tree, later], check=True, capture_output=True)
    shutil.rmtree(tree)


def _members(machine: Machine) -> list[dict[str, object]]:
    """Return what the machine's node lists."""
    members: list[dict[str, object]] = json.loads(machine.output("shoal", "members", "--json"))
    return members


def _main_pid(machine: Machine) -> str:
    return machine.output("systemctl", "show", "--property=MainPID", "--value", "shoal")


def test_lintian_finds_no_error(package: Path) -> None:
    if shutil.which("lintian") is None:
        pytest.skip("lintian is not installed")
    checked = subprocess.run(["lintian", "--allow-root", package], capture_output=True, text=True, check=False)
    assert [line for line in checked.stdout.splitlines() if line.startswith("E:")] == [], checked.stdout
    assert checked.returncode == 0, checked.stderr


def test_package_has_exactly_the_runtime_dependencies(package: Path, tmp_path: Path) -> None:
    subprocess.run(["dpkg-deb", "-x", package, tmp_path], check=True)
    (packages,) = tmp_path.glob("usr/lib/shoal/lib/python*/site-packages")
    names = {found.name.partition("-")[0].lower() for found in packages.glob("*.dist-info")}
    assert {"shoal", "trio", "pynacl", "google_re2"} <= names
    assert names.isdisjoint({"pytest", "ruff", "mypy", "pip", "setuptools", "matplotlib", "distributed"})
    check = "import importlib.metadata as m, sys; sys.path[:] = [p for p in sys.path if 'dist-packages' not in p]"
    loaded = subprocess.run(
        ["/usr/bin/python3", "-I", "-c", f"{check}; sys.path.insert(0, {str(packages)!r}); import shoal.agent"],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert loaded.returncode == 0, loaded.stderr


def test_install_start_reload_upgrade_and_purge(machine: Machine) -> None:
    """The node keeps its identity across the upgrade. Only dpkg's records and the user account survive the purge."""
    before = machine.written()
    machine.output("dpkg", "-i", "/mnt/shoal.deb")
    assert machine.output("systemctl", "show", "--property=ActiveState,ConditionResult", "shoal").split() == [
        "ActiveState=inactive", "ConditionResult=no",
    ]  # fmt: skip

    machine.output("shoal", "keys", "new", "/etc/shoal/cluster.key")
    machine.output("systemctl", "start", "shoal")  # returns when the node has notified that it is ready
    machine.output("shoal", "health")
    (member,) = _members(machine)
    owner = machine.output("stat", "-c", "%U %a", "/var/lib/shoal", "/var/lib/shoal/identity.key")
    assert owner.splitlines() == ["shoal 700", "shoal 600"]
    assert machine.output("ps", "-o", "user=", "-p", _main_pid(machine)) == "shoal"

    machine.output("sh", "-c", "printf '[tags]\\nrole = \"web\"\\n' >>/etc/shoal/shoal.toml")
    machine.output("systemctl", "reload", "shoal")
    wait_until("the node has the tag", lambda: _members(machine)[0]["tags"] == {"role": "web"})
    machine.output("shoal", "tags", "--set", "rack=7")  # with the service's token, which root can read

    former = _main_pid(machine)
    machine.output("dpkg", "-i", "/mnt/later.deb")
    assert _main_pid(machine) not in (former, "0")
    (upgraded_member,) = _members(machine)
    assert upgraded_member["id"] == member["id"]
    assert upgraded_member["tags"] == {"role": "web", "rack": "7"}

    machine.output("dpkg", "--purge", "shoal")
    assert machine.run("id", "shoal").returncode != 0
    left = {path for path, digest in machine.written().items() if before.get(path) != digest}
    assert {path for path in left if not path.startswith(OWN_OF_DPKG) and path not in OWN_OF_USERS} == set()


def test_documented_debian_and_backup_commands_work(machine: Machine, package: Path) -> None:
    page = (DEPLOY / "README.md").read_text()
    commands = re.findall(r"^    \$ (.+)$", page[page.index("## Debian") : page.index("## Containers")], re.MULTILINE)
    assert len(commands) > 10
    (machine.shared / "dist").mkdir()
    shutil.copy(package, machine.shared / "dist")
    ids = set()
    for command in commands:
        machine.output("sh", "-c", f"cd /mnt && {command}")
        if command == "systemctl start shoal":
            ids.add(_members(machine)[0]["id"])
    assert len(ids) == 1
    machine.output("dpkg", "--purge", "shoal")


def test_service_reads_secrets_that_belong_to_root(machine: Machine) -> None:
    """The agent refuses to start with a secret that it cannot read."""
    machine.output("dpkg", "-i", "/mnt/shoal.deb")
    machine.output("shoal", "keys", "new", "/etc/shoal/cluster.key")
    setup = """
        umask 077
        for name in rpc webhook; do head -c 32 /dev/urandom | base64 >/etc/shoal/$name.secret; done
        printf '%s\\n' 'rpc = "127.0.0.1:7373"' 'rpc_auth_file = "/etc/shoal/rpc.secret"' '[[handler]]' \\
            'events = ["user"]' 'url = "http://127.0.0.1:4646"' 'secret_file = "/etc/shoal/webhook.secret"' \\
            >>/etc/shoal/shoal.toml
    """
    machine.output("sh", "-ec", setup)
    machine.output("systemctl", "start", "shoal")
    machine.output("shoal", "health")
    machine.output("dpkg", "--purge", "shoal")


def test_upgrade_leaves_a_stopped_node_stopped(machine: Machine) -> None:
    """An upgrade does not start a node that an operator stopped, and completion is there for bash."""
    machine.output("dpkg", "-i", "/mnt/shoal.deb")
    machine.output("shoal", "keys", "new", "/etc/shoal/cluster.key")
    machine.output("systemctl", "start", "shoal")
    machine.output("systemctl", "stop", "shoal")
    machine.output("dpkg", "-i", "/mnt/later.deb")
    assert machine.run("systemctl", "is-active", "shoal").stdout.strip() == "inactive"
    completion = "source /usr/share/bash-completion/completions/shoal; complete -p shoal"
    assert "shoal" in machine.output("bash", "-c", completion)
    machine.output("dpkg", "--purge", "shoal")
