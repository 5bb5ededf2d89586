"""Have 0.11.0 set external entries aside: `python -m tests.compatibility.record_aside CHECKOUT FILE`.

When 0.7.0 to 0.11.0 stop, they leave about 900 entries in the table, and move the others to `meta`, where 0.6.0 does
not look. Later releases do not, so this is not among the `write_` modules that record every release.

FILE is a .tar.xz with:

    n1/            the data directory of an agent that was stopped with SIGTERM, beside two live peers
    cluster.key    its key file
    expected.json  the time of the stop, and the external instances that n1 served just before

As with `write_member`, a test must set the agent's clock back and bind `ADDRESSES`.
"""

import json
import signal
import sqlite3
import sys
import tarfile
import time
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.compatibility.external_nodes import consul, deregister, register
from tests.compatibility.write_catalog import external_instances
from tests.compatibility.write_member import ADDRESSES
from tests.compatibility.write_restart import SHOAL_IN_AN_EARLIER_BOOT
from tests.support.polling import wait_until

OPTIONS = ("--profile", "local", "--datacenter", "east", "--consul-http", "127.0.0.1:0")
NODE_COUNT = 450
"""Each has three entries."""


def instances(agent: AgentProcess) -> dict[str, Any]:
    """Return the external instances that an agent serves."""
    return external_instances(consul(agent).get, "east")


def stored_keys(agent: AgentProcess) -> tuple[set[bytes], set[bytes]]:
    """Return the keys of the entries in the table of a stopped agent, and of those that are set aside."""
    with closing(sqlite3.connect(agent.data_dir / "state.db")) as database:
        in_table = {key for (key,) in database.execute("SELECT key FROM external_entries")}
        names = database.execute("SELECT key FROM meta WHERE key GLOB 'external:*'")
        return in_table, {bytes.fromhex(name.removeprefix("external:")) for (name,) in names}


def stop(agent: AgentProcess) -> None:
    """Stop an agent as a service manager does."""
    agent.send_signal(signal.SIGTERM)
    assert agent.wait_end() == 0


def fill(cluster: Cluster) -> dict[str, Any]:
    """Register the nodes through the peers of n1, and stop n1; return `expected.json`."""
    agent, *peers = cluster.agents
    for number in range(NODE_COUNT):
        service = {"Service": "legacy", "ID": f"legacy-{number}", "Port": 5432, "Tags": ["v1"]}
        check = {"CheckID": "up", "ServiceID": service["ID"], "Status": ("passing", "critical")[number % 2]}
        body = {"Node": f"host{number}", "Address": f"10.1.{number // 256}.{number % 256}"}
        response = consul(peers[number % 2]).exchange(
            "PUT", "/v1/catalog/register", {}, body | {"Service": service, "Check": check}
        )
        assert response.status == 200
    assert (register(peers[0], "192.0.2.1"), deregister(peers[0])) == (200, 200)
    wait_until("n1 has all nodes", lambda: len(instances(agent)) == NODE_COUNT, 120)
    time.sleep(15)  # until each entry has its carriers
    expected = {"instances": instances(agent), "stopped_at": time.time()}
    stop(agent)
    assert all(stored_keys(agent))
    return expected


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with TemporaryDirectory(prefix="shoal-") as directory:
        cluster = Cluster(Path(directory), OPTIONS)
        for name in ("n1", "issuer", "crashed"):
            agent = cluster.make(name)
            agent.bind = ADDRESSES[name]
            agent.command = ("env", f"PYTHONPATH={checkout}", sys.executable, "-P", "-c", SHOAL_IN_AN_EARLIER_BOOT)
        try:
            cluster.start_made()
            expected = Path(directory, "expected.json")
            expected.write_text(json.dumps(fill(cluster), indent=2))
        finally:
            cluster.take_down()
        with tarfile.open(file, "w:xz") as archive:
            archive.add(cluster.seed.data_dir, "n1")
            archive.add(cluster.key_file, "cluster.key")
            archive.add(expected, "expected.json")


if __name__ == "__main__":
    main()
