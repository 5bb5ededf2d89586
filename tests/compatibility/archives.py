"""Unpacks the stored data of releases, and prepares the clock and the ports for an agent that opens it."""

import json
import socket
import sys
import tarfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from shoal.simulations.processes.agent_process import run_shoal
from tests.compatibility.recordings import RELEASED
from tests.compatibility.write_member import ADDRESSES
from tests.support.locks import locked
from tests.support.polling import wait_until

DOWNTIME_S = 60
SHOAL_IN_THE_PAST = """
import time
time_ns = time.time_ns
time.time_ns = lambda: time_ns() - {age_s} * 10**9
time.time = lambda: time.time_ns() / 10**9
from shoal.cli import main
main()
"""


def unpack(release, source, agent, directory):
    """Give the agent a release's data, with files that only their owner can read. Return `expected.json`."""
    (directory / "n1").mkdir(0o700)
    with tarfile.open(RELEASED / f"{release}.tar.xz") as archive:
        for entry in filter(tarfile.TarInfo.isfile, archive):
            (directory / entry.name).parent.mkdir(0o700, exist_ok=True)
            (directory / entry.name).write_bytes(archive.extractfile(entry).read())
            (directory / entry.name).chmod(0o600)
    if source == "backup":
        restored = run_shoal("restore", str(directory / "n1.backup"), "--data-dir", str(agent.data_dir))
        assert restored.returncode == 0, restored.stderr
        assert "admin.token" in restored.stdout
    else:
        (directory / "n1").rename(agent.data_dir)
    return json.loads((directory / "expected.json").read_text())


@contextmanager
def silent_peers(*more):
    """Bind the stored peers' ports, so that the agent dials no other program.

    Workers wait on a lock, because one that only polled would rarely catch the gap between another's tests. The polling
    is for runs in other checkouts.
    """

    def try_bind(held, address):
        host, port = address.split(":")
        try:
            held.bind((host, int(port)))
        except OSError:
            return False
        return True

    with locked(Path(__file__)), ExitStack() as stack:
        for name in ("issuer", "crashed", "retired", *more):
            for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
                held, address = stack.enter_context(socket.socket(type=kind)), ADDRESSES[name]
                held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)  # for TIME_WAIT
                wait_until(f"{address} is free", lambda held=held, address=address: try_bind(held, address), 120)
        yield


def set_clock_back(agent, killed_at):
    """Make the archive a minute old by the agent's clock."""
    age_s = round(time.time() - killed_at - DOWNTIME_S)
    agent.command = (sys.executable, "-c", SHOAL_IN_THE_PAST.format(age_s=age_s))


def without_new_fields(now, before, depth=0):
    """Drop fields that later versions added to responses. Additional services, tokens and so on are kept."""
    if not (isinstance(now, dict) and isinstance(before, dict)):
        return now
    is_collection = depth == 1 and all(isinstance(one, dict) for one in before.values())
    kept = now if is_collection else now.keys() & before.keys()
    return {key: without_new_fields(now[key], before.get(key), depth + 1) for key in kept}
