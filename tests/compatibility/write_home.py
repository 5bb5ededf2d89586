"""Have a checkout store a proven home: `python -m tests.compatibility.write_home CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent whose home is its private address, which is not on its default
                   route. A member on another host has connected to that address, and so proven it
    n1.backup      a backup of that directory
    cluster.key    its key file
    expected.json  its ID

The hosts are network namespaces, so this needs root and nftables. The checkout must be 0.11.0 or later.
"""

import json
import sqlite3
import sys
import tarfile
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.compatibility.write_restart import SHOAL_IN_AN_EARLIER_BOOT
from tests.end_to_end.addresses.rented_hosts import PORT, SETTLE_S, RentedHosts, private, rented_hosts
from tests.support.polling import wait_until
from tests.support.programs import run


def has_watcher(hosts: RentedHosts) -> bool:
    """Return whether n1 has accepted a TCP connection from another host."""
    established = ("ss", "-Htn", "state", "established", f"sport = :{PORT}")
    return bool(run(*hosts.network.launcher(1), *established, check=True).stdout)


def fill(hosts: RentedHosts, command: tuple[str, ...], directory: Path) -> dict[str, Path]:
    """Run n1 beside a peer; return the files of the archive by name."""
    agent = hosts.agent(1, "--advertise", private(1))
    peer = hosts.agent(2, "--advertise", private(2))
    agent.command = peer.command = command
    agent.start()
    peer.start(join=[f"{private(1)}:{PORT}"])
    wait_until("n2 watches n1", lambda: hosts.are_at(private(1), private(2)) and has_watcher(hosts), SETTLE_S)
    # The proof is stored with the next write, and a change of tags waits for one.
    assert agent.ask("PUT", "/v1/cluster/tags", body={"set": {"rack": "a1"}}).status == 200
    agent.kill()

    backup = directory / "n1.backup"
    run(*command, "backup", backup, "--data-dir", agent.data_dir, check=True)
    expected = directory / "expected.json"
    expected.write_text(json.dumps({"id": agent.id}, indent=2))
    return {"n1": agent.data_dir, "n1.backup": backup, "cluster.key": hosts.cluster.key_file, "expected.json": expected}


def check_proof(data_dir: Path) -> None:
    """Fail unless the agent has stored the proof. This changes the directory, so it runs after the archive is made."""
    with closing(sqlite3.connect(data_dir / "state.db")) as database:
        rows = database.execute("SELECT value FROM meta WHERE key = 'proven_host'").fetchall()
    if rows != [(private(1),)]:
        raise RuntimeError(f"n1 has stored no proof of its address, but {rows}")


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    command = ("env", f"PYTHONPATH={checkout}", sys.executable, "-P", "-c", SHOAL_IN_AN_EARLIER_BOOT)
    with TemporaryDirectory(prefix="shoal-") as name, rented_hosts(Path(name), 2) as hosts:
        files = fill(hosts, command, Path(name))
        with tarfile.open(file, "w:xz") as archive:
            for entry, path in files.items():
                archive.add(path, entry)
        check_proof(files["n1"])


if __name__ == "__main__":
    main()
