"""A container with an overlay of the host's files, and its own systemd, processes and network.

All it writes goes to memory, in a layer over this machine's files, and is gone with it. Needs root and overlayfs.
"""

import hashlib
import os
import shutil
import stat
import subprocess
import uuid
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.support.polling import wait_until
from tests.support.programs import run, running

SYSTEMD = "/lib/systemd/systemd"
LAYER = "run/layer"
"""Where the machine has what it wrote."""
SHARED = "mnt"
"""Where the machine finds the folder that it shares with the test."""
CGROUP = """
set -e
mount --make-rprivate /
mount -t cgroup -o none,name=systemd cgroup "$1/cgroup"
"""
ENTER = f"""{CGROUP}
mkdir "$1/cgroup/$2"
echo $$ >"$1/cgroup/$2/cgroup.procs"
exec unshare --cgroup sh -c "$3" sh "$1"
"""
"""Machines that shared a cgroup would stop each other's services."""
CLEAN_UP = f"""{CGROUP}
test ! -e "$1/cgroup/$2" || find "$1/cgroup/$2" -depth -type d -delete
"""
MASKED = "timers.target systemd-sysctl.service systemd-modules-load.service systemd-timesyncd.service"
"""Units that would look for updates, or change the kernel that the machine shares with its host."""
BOOT = f"""
set -e
mount -t tmpfs tmpfs "$1/layer"
mkdir "$1/layer/upper" "$1/layer/work" "$1/layer/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/layer/upper,workdir=$1/layer/work" "$1/layer/root"
mount --bind "$1/shared" "$1/layer/root/{SHARED}"
while read -r target source; do
    mkdir -p "$1/layer/root$target"
    mount --bind -o ro "$source" "$1/layer/root$target"
done <"$1/mounts"
cd "$1/layer/root"
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs tmp
mount -t tmpfs -o mode=700 tmpfs root  # hides any data directory that root has on the host
mount -t tmpfs tmpfs sys/fs/cgroup
mkdir sys/fs/cgroup/systemd
mount -t cgroup -o none,name=systemd cgroup sys/fs/cgroup/systemd
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/shm dev/pts {LAYER}
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount --bind "$1/layer/upper" {LAYER}
rm -f usr/sbin/policy-rc.d
mkdir -p run/systemd/system
for unit in {MASKED}; do ln -s /dev/null run/systemd/system/$unit; done
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
ip link set lo up
ip link add eth0 type veth peer name cable
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set cable up
ip route add default via 10.0.0.254
mkdir tmp/former
pivot_root . tmp/former
cd /
umount -l tmp/former
rmdir tmp/former
mount --make-rshared /
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin {SYSTEMD} --unit=basic.target
"""
NAMESPACES = ("--mount", "--pid", "--net", "--uts", "--ipc")
COMMAND_TIMEOUT_S = 120.0
BOOT_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class Machine:
    """A machine that has booted."""

    pid: int
    """Of its systemd."""
    directory: Path

    @property
    def shared(self) -> Path:
        """The folder that the machine has at /mnt."""
        return self.directory / "shared"

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a program in the machine to its end."""
        words = ["nsenter", "--target", str(self.pid), "--all", "--root", "--wd", *command]
        environ = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"}
        return subprocess.run(
            words, env=environ, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False
        )

    def output(self, *command: str) -> str:
        """Run a program that must succeed; return what it printed."""
        done = self.run(*command)
        assert done.returncode == 0, f"{' '.join(command)}: {done.stdout[-2000:]} {done.stderr[-2000:]}"
        return done.stdout.strip()

    def written(self) -> dict[str, str]:
        """Return what differs from the files of the machine around it: each path with a digest of its content."""
        upper = Path("/proc", str(self.pid), "root", LAYER)
        found = {f"/{path.relative_to(upper)}": _digest(path) for path in sorted(upper.rglob("*"))}
        return {name: digest for name, digest in found.items() if digest != _digest(Path(name))}


def _digest(path: Path) -> str:
    if not os.path.lexists(path):
        return "none"
    status = path.lstat()
    if stat.S_ISREG(status.st_mode):
        return hashlib.sha256(path.read_bytes()).hexdigest()
    return f"{stat.S_IFMT(status.st_mode):o} {path.readlink() if path.is_symlink() else ''}"


@contextmanager
def running_machine(directory: Path, mounts: Mapping[str, Path] | None = None) -> Iterator[Machine]:
    """Boot a machine for as long as the block lasts. `mounts` maps its paths to read-only directories of the host.

    Raises:
        ExpectationFailed: it does not boot; with the reason of the kernel or of a tool.
    """
    (directory / "layer").mkdir()
    (directory / "shared").mkdir()
    (directory / "cgroup").mkdir()
    (directory / "mounts").write_text("".join(f"{target} {source}\n" for target, source in (mounts or {}).items()))
    log = directory / "boot.log"
    arguments = ["sh", str(directory), f"shoal-test-{uuid.uuid4()}"]
    command = ["unshare", *NAMESPACES, "--fork", "--kill-child", "sh", "-c", ENTER, *arguments, BOOT]

    def find_first() -> int:
        if process.poll() is not None:
            raise ExpectationFailed(f"no machine boots here: {log.read_text()[-300:].strip()}")
        return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text() or 0)

    def has_booted() -> bool:
        state = Machine(find_first(), directory).run("systemctl", "is-system-running").stdout.strip()
        return state in ("running", "degraded")

    def is_cleaned_up() -> bool:
        return run("unshare", "--mount", "sh", "-c", CLEAN_UP, *arguments).returncode == 0

    with ExitStack() as stack:
        process = stack.enter_context(running(command, log=log))
        wait_until("the machine has a first process", find_first)
        wait_until("systemd has booted", has_booted, BOOT_TIMEOUT_S)
        try:
            yield Machine(find_first(), directory)
        finally:
            stack.close()
            wait_until("the machine's processes have ended", is_cleaned_up)


def why_no_machine() -> str:
    """Return what a machine needs and this one has not; empty if it has all."""
    if os.geteuid() != 0:
        return "a machine inside this one needs root"
    missing = [tool for tool in ("unshare", "nsenter", "dpkg", "ip", SYSTEMD) if shutil.which(tool) is None]
    return f"{' and '.join(missing)} is not installed" if missing else ""
