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
from tests.deploy.packages import build_current, repack_as_later, why_no_build
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

OWN_OF_DPKG = ("/var/lib/dpkg/status-old", "/var/log/", "/var/cache/man/")
OWN_OF_USERS = ("/etc/passwd-", "/etc/group-", "/etc/shadow-", "/etc/gshadow-")
"""Backups that every change of a user leaves."""
IMPORT_EXTENSIONS = """
import pkgutil, sys
(folder,) = (path for path in sys.path if path.endswith("lib-dynload"))
for module in pkgutil.iter_modules([folder]):
    __import__(module.name)
"""
LIST_CAS = "import ssl; print(sorted(ca['serialNumber'] for ca in ssl.create_default_context().get_ca_certs()))"


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the package from a copy of the source tree."""
    if "SHOAL_PACKAGES" not in os.environ:
        pytest.skip("it takes minutes: `make test-packages` runs it")
    if reason := why_no_build():
        pytest.skip(reason)
    return build_current(tmp_path_factory.mktemp("package"))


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
        repack_as_later(package, machine.shared / "later.deb")
        yield machine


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
    python = tmp_path / "usr/lib/shoal/python/bin/python3"
    loaded = run(python, "-I", "-c", f"import sys; sys.path.insert(0, {str(packages)!r}); import shoal.agent")
    assert loaded.returncode == 0, loaded.stderr


def test_rebuild_with_a_newer_python_openssl_or_sqlite_is_an_upgrade(package: Path, machine: Machine) -> None:
    machine.output("dpkg", "-i", "/mnt/shoal.deb")
    shown = json.loads(machine.output("shoal", "version", "--json"))
    machine.output("dpkg", "--purge", "shoal")
    version = run("dpkg-deb", "--field", package, "Version", check=True).stdout.strip()

    def is_upgrade(installed: str, candidate: str) -> bool:
        return run("dpkg", "--compare-versions", installed, "lt", candidate).returncode == 0

    assert is_upgrade(shown["version"], version)
    for name in ("version", "python", "openssl", "sqlite"):
        assert is_upgrade(version, version.replace(shown[name], f"{shown[name]}1")), name


def test_own_python_is_complete_and_trusts_the_cas_of_the_host(machine: Machine) -> None:
    """Webhooks and HTTPS checks rely on the CAs that an operator has added to the host."""
    machine.output("dpkg", "-i", "/mnt/shoal.deb")
    python = "/usr/lib/shoal/bin/python3"
    machine.output(python, "-c", IMPORT_EXTENSIONS)
    assert machine.output(python, "-c", LIST_CAS) == machine.output("/usr/bin/python3", "-c", LIST_CAS) != "[]"
    machine.output("dpkg", "--purge", "shoal")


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


def test_only_a_first_installation_creates_the_configuration(machine: Machine) -> None:
    """A file that provisioning put there first is kept, and a missing one is not replaced with open defaults."""
    machine.output("sh", "-ec", "mkdir /etc/shoal; echo 'acl = true' >/etc/shoal/shoal.toml")
    machine.output("dpkg", "-i", "/mnt/shoal.deb")
    assert machine.output("cat", "/etc/shoal/shoal.toml") == "acl = true"

    machine.output("rm", "/etc/shoal/shoal.toml")
    machine.output("dpkg", "-i", "/mnt/later.deb")
    assert machine.output("ls", "/etc/shoal") == ""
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
