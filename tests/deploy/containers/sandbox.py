"""A set of namespaces in which a container runtime leaves this machine's network and settings alone.

A kubelet or a Docker engine expects to own its machine: it writes firewall rules, sysctls, cgroups and files all over
/var. The sandbox gives it a network without a link to the outside, a cgroup subtree, and private copies of those
directories (see `sandbox.sh`). Its first process ends when the test closes a pipe, or dies. The kernel then kills all
the others, and discards the mounts and the network. A test that is killed leaves its empty cgroups and its directory in
/var/tmp behind. This is no security boundary: the daemons run as root, on this machine's file system.
"""

import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.deploy.capture import BEYOND_LOOPBACK, capture
from tests.deploy.containers import programs
from tests.deploy.containers.images import SEARCH_PATH
from tests.support.polling import wait_until
from tests.support.programs import run, running

HERE = Path(__file__).parent
CGROUPS = Path("/sys/fs/cgroup")
NAMESPACES = ("--net", "--mount", "--uts", "--ipc", "--cgroup", "--pid")
TIMEOUT_S = 300.0
CPU_SHARES = 6 * 1024
"""A cgroup otherwise gets the share of a single process, and the sandbox has about twenty."""


def why_no_sandbox():
    """Return why this kernel cannot run a sandbox, or an empty string if it can."""
    if not (CGROUPS / "memory" / "tasks").exists():
        return "the sandbox needs cgroup v1"
    if not all(os.access(folder, os.W_OK) for folder in _own_cgroups().values()):
        return "the sandbox needs writable cgroups"
    features = """
        ip link add one type veth peer name other
        ip link add switch type bridge
        iptables --table nat --list-rules
        cat /proc/sys/net/bridge/bridge-nf-call-iptables
        grep overlay /proc/filesystems
    """
    tried = run("unshare", *NAMESPACES, "--fork", "sh", "-exc", features)
    return f"the kernel lacks a feature that the sandbox needs: {tried.stderr[-200:]}" if tried.returncode else ""


@dataclass
class Sandbox:
    """An operator's shell inside the namespaces."""

    directory: Path
    pid: int
    environ: dict[str, str]
    cwd: Path

    def command(self, script):
        entry = ("nsenter", "--target", str(self.pid), *NAMESPACES, "env", f"--chdir={self.cwd}")
        return [*entry, "bash", "-e", "-o", "pipefail", "-c", script]

    def attempt(self, script, stdin=""):
        """Run a script that may fail."""
        return run(*self.command(script), env=self.environ, input=stdin, timeout_s=TIMEOUT_S)

    def run(self, script, stdin=""):
        """Run a script that must succeed, and return its output."""
        done = self.attempt(script, stdin)
        assert done.returncode == 0, f"{script}\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
        return done.stdout

    def background(self, script, log):
        """Run a script for the duration of a block, as in another terminal."""
        return running(self.command(script), log=log, env=self.environ, start_new_session=True)

    def capture(self, selection=BEYOND_LOOPBACK):
        """Record the network for the duration of a block. Every container's link has one end in the sandbox."""
        return capture(("nsenter", "--target", self.pid, "--net"), self.cwd / "network.pcap", selection)


@contextmanager
def open_sandbox(runtime, archives):
    """Start `kubernetes` or `docker` with some image archives, and remove every trace of it afterward."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shoal-sandbox-", dir="/var/tmp")))
        cgroups = {name: parent / directory.name for name, parent in _own_cgroups().items()}
        for cgroup in cgroups.values():
            stack.enter_context(_make_cgroup(cgroup))
        (directory / "cgroups").write_text("".join(f"{name} {path}\n" for name, path in cgroups.items()))
        environ = {
            "PATH": ":".join(map(str, (Path(sys.executable).parent, *programs.FOLDERS, SEARCH_PATH))),
            "HOME": str(directory),
            "PROGRAMS": str(programs.DIRECTORY),
        }

        # A cgroup namespace is rooted at the cgroups of the process that creates it, so that process moves first.
        move = 'while read -r _ path; do echo $$ >"$path/cgroup.procs"; done <cgroups; exec "$@"'
        unshare = ("unshare", *NAMESPACES, "--fork", "--kill-child", "--propagation", "private")
        command = ["sh", "-ec", move, "sh", *unshare, "bash", HERE / "sandbox.sh", runtime, *archives]
        log = directory / "sandbox.log"
        outer = stack.enter_context(running(command, log=log, cwd=directory, env=environ, stdin=subprocess.PIPE))
        wait_until(f"{runtime} starts", lambda: (directory / "ready").exists() or outer.poll(), TIMEOUT_S)
        assert outer.poll() is None, run("tail", *directory.glob("*.log")).stdout
        yield Sandbox(directory, int(run("pgrep", "--parent", outer.pid).stdout), environ, cwd=directory)


def _own_cgroups():
    """Return this process's cgroup in each mounted hierarchy."""
    found = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        name = controllers.removeprefix("name=") or "unified"
        if (CGROUPS / name).exists():
            found[name] = CGROUPS / name / path.lstrip("/")
    return found


@contextmanager
def _make_cgroup(path):
    def remove():
        with suppress(OSError):  # a cgroup is busy until its processes have exited
            for folder, _, _ in os.walk(path, topdown=False):
                Path(folder).rmdir()
        return not path.exists()

    path.mkdir()
    try:
        for name in ("cpuset.cpus", "cpuset.mems"):  # a new cpuset is empty, and accepts no process
            if (path / name).exists():
                (path / name).write_text((path.parent / name).read_text())
        if (path / "cpu.shares").exists():
            (path / "cpu.shares").write_text(str(CPU_SHARES))
        yield
    finally:
        wait_until(f"{path} is removed", remove, TIMEOUT_S)
