"""Machines with systemd on one private network, and a workstation that reaches them with `ssh` and `scp`."""

import shutil
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from shoal.simulations.processes.private_network import PrivateNetwork
from tests.deploy.machine import Machine, running_machine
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
INSTALL = """
install -D -m 755 /mnt/shoal /opt/shoal/bin/shoal
ln -sf /opt/shoal/bin/shoal /usr/bin/shoal
install -D -m 644 /opt/shoal/source/deploy/debian/shoal.toml /etc/shoal/shoal.toml
install -m 644 /opt/shoal/source/node/shoal.service /etc/systemd/system/
systemctl daemon-reload
"""
SSH = """#!/bin/sh
pid=$(cat "$HOME/hosts/${1#root@}") || exit 255
shift
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root nsenter --target "$pid" --all --root --wd sh -c "$*"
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
        shoal = f'#!/bin/sh\nexec "{sys.executable}" -m shoal "$@"\n'
        for name, script in (("ssh", SSH), ("scp", SCP), ("shoal", shoal)):
            (directory / "bin" / name).write_text(script)
            (directory / "bin" / name).chmod(0o755)
        self.shell(f"ip link add br0 type bridge; ip address add {GATEWAY}/24 dev br0; ip link set br0 up")

    def boot(self, address: str, name: str) -> Machine:
        """Start a machine that has Shoal and its unit installed."""
        directory = self._directory / f"machine-{address}"
        directory.mkdir()
        power = self._power[address] = self._stack.enter_context(ExitStack())
        machine = self.machines[address] = power.enter_context(running_machine(directory, MOUNTS))
        (machine.shared / "shoal").write_text(LAUNCHER)
        machine.output("sh", "-ec", f"{INSTALL} hostname {name}; ip link delete eth0")
        port = f"v{address.rpartition('.')[2]}"
        self.shell(f"ip link add {port} type veth peer name eth0 netns {machine.pid}; ip link set {port} master br0 up")
        setup = f"ip address add {address}/24 dev eth0; ip link set eth0 up; ip route add default via {GATEWAY}"
        machine.output("sh", "-ec", setup)
        (self._directory / "hosts" / address).write_text(str(machine.pid))
        return machine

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
        command = ("journalctl", "--unit=shoal", "--unit=prometheus", "--lines=12", "--output=cat")
        return "".join(f"\n{address}:\n{machine.run(*command).stdout}" for address, machine in self.machines.items())


@contextmanager
def running_site(directory: Path) -> Iterator[Site]:
    """Create an empty site, and power off its machines when the block ends."""
    with PrivateNetwork() as network, ExitStack() as stack:
        yield Site(directory, network, stack)
