"""A container with an overlay of the host's files, and its own systemd, processes and network.

All it writes goes to memory, in a layer over this machine's files, and is gone with it. Needs root and overlayfs.
"""

import hashlib
import os
import shutil
import stat
import subprocess
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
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
mounted=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || true
if [ -n "$mounted" ]; then mount --bind "$mounted" "$1/cgroup"; else mount -t cgroup2 cgroup2 "$1/cgroup"; fi
"""
"""A second mount of the hierarchy would reset the options of the host's."""
ENTER = f"""{CGROUP}
mkdir "$1/cgroup/$2"
echo $$ >"$1/cgroup/$2/cgroup.procs"
exec unshare --cgroup sh -c "$3" sh "$1"
"""
"""Machines that shared a cgroup would stop each other's services."""
CLEAN_UP = f"""{CGROUP}
test ! -e "$1/cgroup/$2" || find "$1/cgroup/$2" -depth -type d -delete
"""
DISK = """
set -e
mount -t tmpfs tmpfs "$1/layer"
mkdir "$1/layer/upper" "$1/layer/work" "$1/layer/root"
echo mounted
exec cat
"""
"""Holds what the machine wrote, across reboots, until standard input closes."""
MASKED = """timers.target getty.target systemd-logind.service systemd-sysctl.service systemd-modules-load.service \
    systemd-timesyncd.service"""
"""Units that would look for updates, or use the kernel and the terminals that the machine shares with its host."""
FIRST_BOOT = f"""
rm -rf etc/systemd/system/*.wants etc/systemd/system/*.requires etc/rc?.d/S*  # the host's own services
rm -rf etc/apt/sources.list etc/apt/sources.list.d/* etc/apt/apt.conf.d/* var/lib/apt/lists/*
rm -f etc/dpkg/dpkg.cfg etc/dpkg/dpkg.cfg.d/*  # which may answer dpkg's questions
rm -f var/lib/man-db/auto-update etc/resolv.conf
touch etc/resolv.conf
echo 'APT::Get::Assume-Yes "true";' >etc/apt/apt.conf.d/yes
mkdir -p etc/systemd/resolved.conf.d
printf '[Resolve]\\nFallbackDNS=\\nLLMNR=no\\nMulticastDNS=no\\n' >etc/systemd/resolved.conf.d/isolated.conf
cp {SHARED}/hostname etc/hostname
echo "127.0.1.1 $(cat etc/hostname)" >>etc/hosts
if [ -n "$(ls {SHARED}/base)" ]; then DEBIAN_FRONTEND=noninteractive apt-get install /{SHARED}/base/*.deb; fi
rm -f usr/sbin/policy-rc.d
"""
BOOT = f"""
set -e
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/layer/upper,workdir=$1/layer/work" "$1/layer/root"
mount --bind "$1/shared" "$1/layer/root/{SHARED}"
while read -r target source; do
    mkdir -p "$1/layer/root$target"
    mount --bind -o ro "$source" "$1/layer/root$target"
done <"$1/mounts"
cd "$1/layer/root"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp
mount -t tmpfs -o mode=700 tmpfs root  # hides any data directory that root has on the host
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/shm dev/pts {LAYER}
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount --bind "$1/layer/upper" {LAYER}
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mkdir tmp/former
pivot_root . tmp/former
cd /
umount -l tmp/former
rmdir tmp/former
mount --make-rshared /
ip link set lo up
read -r _  # until the network is connected
exec </dev/null
if [ ! -e etc/apt/apt.conf.d/yes ]; then {FIRST_BOOT} fi
mkdir -p run/systemd/system
for unit in {MASKED}; do ln -s /dev/null run/systemd/system/$unit; done
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin {SYSTEMD} --unit=multi-user.target
"""
LOOSE_CABLE = """
ip link add eth0 type veth peer name cable
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set cable up
ip route add default via 10.0.0.254
"""
NAMESPACES = ("--mount", "--pid", "--net", "--uts", "--ipc")
PATH = "/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin"
UMASK = 0o022
"""Debian's default, whatever the tests run with."""
COMMAND_TIMEOUT_S = 120.0
BOOT_TIMEOUT_S = 120.0
"""The first boot may have to install systemd."""

Connect = Callable[[int], None]
"""Sets up the network namespace of a process, before each boot."""


def configure_network(pid: int, script: str) -> None:
    """Run a script in the network namespace of a process."""
    done = run("nsenter", "--target", pid, "--net", "sh", "-ec", script)
    if done.returncode != 0:
        raise ExpectationFailed(f"cannot set up the machine's network: {done.stderr.strip()}")


def _program_name(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip()
    except OSError:  # it has exited
        return ""


def _connect_to_nothing(pid: int) -> None:
    configure_network(pid, LOOSE_CABLE)


class Machine:
    """A machine with a disk. `running_machine` creates one."""

    def __init__(self, directory: Path, disk_pid: int, connect: Connect) -> None:
        self.directory = directory
        self.pid = 0
        """Of its systemd. It changes with each boot."""
        self._disk_pid = disk_pid
        self._connect = connect
        self._power = ExitStack()

    @property
    def shared(self) -> Path:
        """The folder that the machine has at /mnt."""
        return self.directory / "shared"

    def power_on(self) -> None:
        """Boot, and wait until every enabled unit has started or failed."""
        log = self.directory / "boot.log"
        arguments = ["sh", str(self.directory), f"shoal-test-{uuid.uuid4()}"]
        with_disk = ["nsenter", "--target", str(self._disk_pid), "--mount"]
        command = [*with_disk, "unshare", *NAMESPACES, "--fork", "--kill-child", "sh", "-c", ENTER, *arguments, BOOT]

        def find_first() -> int:
            if process.poll() is not None:
                raise ExpectationFailed(f"no machine boots here: {log.read_text()[-300:].strip()}")
            return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text() or 0)

        def has_booted() -> bool:
            # Until the first process is systemd, `systemctl` might reach the host's.
            if _program_name(find_first()) != "systemd":
                return False
            return self.run("systemctl", "is-system-running").stdout.strip() in ("running", "degraded")

        def is_cleaned_up() -> bool:
            return run("unshare", "--mount", "sh", "-c", CLEAN_UP, *arguments).returncode == 0

        options = {"stdin": subprocess.PIPE, "bufsize": 0, "env": {"PATH": PATH}, "umask": UMASK}
        process = self._process = self._power.enter_context(running(command, log=log, **options))
        wait_until("the machine has a first process", find_first)
        self.pid = find_first()
        self._connect(self.pid)
        with suppress(BrokenPipeError):  # `find_first` reports why
            process.stdin.write(b"\n")
        wait_until("systemd has booted", has_booted, BOOT_TIMEOUT_S)
        self._power.callback(wait_until, "the machine's processes have ended", is_cleaned_up, BOOT_TIMEOUT_S)
        self._power.callback(process.kill)

    def power_off(self) -> None:
        """Kill every process."""
        self._power.close()

    def reboot(self) -> None:
        """Stop every unit in order, and boot again with the same disk and a new network namespace."""
        self.run("systemctl", "exit")
        self._process.wait(BOOT_TIMEOUT_S)
        self.power_off()
        self.power_on()

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a program in the machine to its end."""
        words = ["nsenter", "--target", str(self.pid), "--all", "--root", "--wd", *command]
        environ = {"PATH": PATH, "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"}
        return run(*words, env=environ, stdin=subprocess.DEVNULL, umask=UMASK, timeout_s=COMMAND_TIMEOUT_S)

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
def running_machine(
    directory: Path,
    mounts: Mapping[str, Path] | None = None,
    *,
    name: str = "machine",
    packages: Sequence[Path] = (),
    connect: Connect = _connect_to_nothing,
) -> Iterator[Machine]:
    """Boot a machine for as long as the block lasts.

    Args:
        mounts: maps the machine's paths to read-only directories of the host.
        packages: Debian packages to install before systemd first starts. They may include systemd itself.

    Raises:
        ExpectationFailed: it does not boot; with the reason of the kernel or of a tool.
    """
    for folder in ("layer", "cgroup", "shared", "shared/base"):
        (directory / folder).mkdir()
    for package in packages:
        shutil.copy(package, directory / "shared" / "base")
    (directory / "shared" / "hostname").write_text(f"{name}\n")
    (directory / "mounts").write_text("".join(f"{target} {source}\n" for target, source in (mounts or {}).items()))

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with running(["unshare", "--mount", "sh", "-c", DISK, "sh", directory], text=True, umask=UMASK, **pipes) as disk:
        if (line := disk.stdout.readline().strip()) != "mounted":
            raise ExpectationFailed(f"no machine boots here: {line}")
        machine = Machine(directory, disk.pid, connect)
        try:
            machine.power_on()
            yield machine
        finally:
            machine.power_off()


def why_no_machine(*, brings_systemd: bool = False) -> str:
    """Return what a machine needs and this one has not; empty if it has all."""
    if os.geteuid() != 0:
        return "a machine inside this one needs root"
    tools = ["unshare", "nsenter", "findmnt", "dpkg", "ip"]
    if not brings_systemd:
        tools.append(SYSTEMD)
    missing = [tool for tool in tools if shutil.which(tool) is None]
    return f"{' and '.join(missing)} is not installed" if missing else ""
