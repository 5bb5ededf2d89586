"""Machines with systemd on one private network, and a workstation that reaches them with `ssh` and `scp`."""

import re
import shutil
import sys
import sysconfig
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from shoal.simulations.processes.private_network import PrivateNetwork
from tests.deploy.machine import PATH, Machine, configure_network, running_machine
from tests.deploy.manual import Manual
from tests.support import ROOT
from tests.support.programs import run

GATEWAY = "10.0.0.254"
"""The workstation's address."""
MOUNTS = {
    "/opt/shoal/python": Path(sys.base_prefix),
    "/opt/shoal/packages": Path(sysconfig.get_path("purelib")),
    "/opt/shoal/source": ROOT,
}
"""The originals may be in a home directory, which the unit hides."""
LAUNCHER = f"""#!/bin/sh
export LD_LIBRARY_PATH=/opt/shoal/python/lib PYTHONPATH=/opt/shoal/source:/opt/shoal/packages
exec /opt/shoal/python/bin/python3.{sys.version_info.minor} -S -P -m shoal "$@"
"""
SSH = f"""#!/bin/sh
pid=$(cat "$HOME/hosts/${{1#root@}}") || exit 255
shift
umask 022
exec env -i PATH={PATH} HOME=/root nsenter --target "$pid" --all --root --wd sh -c "$*"
"""
"""Like the real one, it joins its arguments for a remote shell, and passes on no variables."""
SCP = """#!/bin/sh
pid=$(cat "$HOME/hosts/$(echo "$1" | sed 's/^root@//; s/:.*//')") || exit 1
exec cp "/proc/$pid/root${1#*:}" "$2"
"""


class Site:
    """The network, with the machines that are running on it."""

    def __init__(self, directory: Path, network: PrivateNetwork, stack: ExitStack) -> None:
        self.network, self._directory, self._stack = network, directory, stack
        self.machines: dict[str, Machine] = {}
        self._power: dict[str, ExitStack] = {}
        self.workdir = directory / "work"
        for name in ("work", "hosts", "bin"):
            (directory / name).mkdir()
        shoal = f'#!/bin/sh\nPYTHONPATH="{ROOT}" exec "{sys.executable}" -m shoal "$@"\n'
        for name, script in (("ssh", SSH), ("scp", SCP), ("shoal", shoal)):
            (directory / "bin" / name).write_text(script)
            (directory / "bin" / name).chmod(0o755)
        self.shell(f"""
            ip link add br0 address 02:00:00:00:00:fe type bridge  # or else the address changes with the ports
            ip address add {GATEWAY}/24 dev br0
            ip link set br0 up
        """)

    def boot(self, address: str, name: str, packages: Sequence[Path] = ()) -> Machine:
        """Start a machine that has this source tree in /opt/shoal, and its units installed without the package."""
        machine = self.boot_bare(address, name, packages)
        (machine.shared / "shoal").write_text(LAUNCHER)
        install_without_package(machine, "/mnt/shoal", Manual())
        return machine

    def boot_bare(self, address: str, name: str, packages: Sequence[Path] = ()) -> Machine:
        """Start a machine with these packages of the distribution, and without Shoal."""
        directory = self._directory / f"machine-{address}"
        directory.mkdir()
        power = self._power[address] = self._stack.enter_context(ExitStack())
        booting = running_machine(directory, MOUNTS, name=name, packages=packages, connect=partial(self._plug, address))
        machine = self.machines[address] = power.enter_context(booting)
        return machine

    def _plug(self, address: str, pid: int) -> None:
        number = int(address.rpartition(".")[2])
        self.shell(f"""
            ip link delete v{number} || true  # the kernel may not yet have removed the link of the last boot
            ip link add v{number} type veth peer name eth0 address 02:00:00:00:00:{number:02x} netns {pid}
            ip link set v{number} master br0 up
        """)
        setup = f"ip address add {address}/24 dev eth0; ip link set eth0 up; ip route add default via {GATEWAY}"
        configure_network(pid, setup)
        (self._directory / "hosts" / address).write_text(str(pid))

    def power_off(self, address: str) -> None:
        """Kill a machine and discard its disk."""
        (self._directory / "hosts" / address).unlink()
        del self.machines[address]
        self._power.pop(address).close()

    def shell(self, script: str) -> str:
        """Run a script on the workstation and return its output. Every command must succeed."""
        environ = {"HOME": str(self._directory), "PATH": f"{self._directory}/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        with self.network.inside():
            done = run(shutil.which("bash"), "-exo", "pipefail", "-c", script, cwd=self.workdir, env=environ, input="")
        assert done.returncode == 0, f"{done.stdout}{done.stderr[-3000:]}{self.journals()}"
        return done.stdout

    def journals(self) -> str:
        """Return the end of each machine's service logs."""
        command = ("journalctl", "--unit=shoal", "--unit=prometheus", "--unit=nomad", "--lines=12", "--output=cat")
        return "".join(f"\n{address}:\n{machine.run(*command).stdout}" for address, machine in self.machines.items())


class Reader:
    """Pastes a page's blocks into one shell session on the workstation, whose exported variables persist."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.pasted: list[str] = []
        self._exports = ""

    def paste(self, *scripts: str) -> str:
        self.pasted += scripts
        output = self.shell("".join(scripts))
        self._exports += "".join(re.findall(r"^export .*\n", "".join(scripts), re.MULTILINE))
        return output

    def shell(self, script: str) -> str:
        return self.site.shell(self._exports + script)


def install_without_package(machine: Machine, program: str, manual: Manual) -> None:
    """Copy a program to /opt/shoal/bin/shoal, and install this tree's units with the manual's commands."""
    machine.output("install", "-D", "-m", "755", program, "/opt/shoal/bin/shoal")
    (commands,) = manual.blocks("deploy/README.md", "systemd without the package")
    machine.output("sh", "-ec", f"cd /opt/shoal/source\n{commands}")


@contextmanager
def running_site(directory: Path) -> Iterator[Site]:
    """Create an empty site, and power off its machines when the block ends."""
    with PrivateNetwork() as network, ExitStack() as stack:
        yield Site(directory, network, stack)
