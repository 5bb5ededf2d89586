"""Have a checkout write the catalog of two datacenters: `python -m tests.compatibility.write_catalog CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent in `east`. It has the external nodes `printer`, under plain
                   keys, and `db1`, under scoped keys. It has reaped the service `queue`
    stale-data/    that of another agent in `east`. It has the external node `scanner`, and has reaped the service
                   `cache`. After it was killed, n1 deregistered `scanner` and dismissed the loss of `cache`
    west-data/     that of an agent in `west`, which has another `db1`
    n1.backup      a backup, taken while n1 ran
    cluster.key    the key file of all three
    expected.json  the time of the kill, and the `catalog` that n1 served just before

As with `write_member`, a test must set the agents' clocks back and bind `ADDRESSES`. The checkout must be 0.6.0 or
later. The command takes about two minutes, because an instance is reaped only after it has been critical for a minute.
"""

import json
import os
import signal
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, running, succeed, using, wait_until
from tests.compatibility.write_data import call, hide_boot_id
from tests.compatibility.write_member import ADDRESSES, members

DATACENTERS = {"n1": "east", "stale": "east", "west": "west"}
REAP_AFTER_S = 60
"""The shortest `DeregisterCriticalServiceAfter`."""


def external_instances(get: Callable[[str], Any], datacenter: str) -> dict[str, Any]:
    """Return a datacenter's instances of `legacy` by node, given a function that fetches JSON from Consul's API."""
    return {
        one["Node"]["Node"]: {
            "node": {key: one["Node"][key] for key in ("Address", "Datacenter", "Meta")},
            "service": {key: one["Service"][key] for key in ("ID", "Port", "Tags")},
            "checks": {check["CheckID"]: [check["Status"], check["Output"]] for check in one["Checks"]},
        }
        for one in get(f"/v1/health/service/legacy?dc={datacenter}")
    }


def lost_services(get: Callable[[str], Any]) -> list[str]:
    """Return the names of the lost services."""
    return sorted(one["name"] for one in get("/v1/cluster/services")["problems"] if one["lost_at"])


def catalog(get: Callable[[str], Any]) -> dict[str, Any]:
    """Return the external instances of both datacenters, and the lost services."""
    return {name: external_instances(get, name) for name in ("east", "west")} | {"lost": lost_services(get)}


def register_external(agent: Agent, node: str, address: str) -> None:
    """Register an external node with one service and one check."""
    service = {"Service": "legacy", "ID": f"legacy-{node}", "Port": 5432, "Tags": ["v1"]}
    check = {"CheckID": "up", "ServiceID": service["ID"], "Status": "warning", "Output": f"{address} is slow"}
    body = {"Node": node, "Address": address, "NodeMeta": {"rack": "a1"}, "Service": service, "Check": check}
    call(agent, "PUT", "/v1/catalog/register", body)


def register_critical(agent: Agent, name: str) -> None:
    """Register an instance whose TTL expires, so that the agent will reap it."""
    check = {"TTL": "1s", "DeregisterCriticalServiceAfter": f"{REAP_AFTER_S}s"}
    call(agent, "PUT", "/v1/agent/service/register", {"Name": name, "Check": check})


def fill(stack: ExitStack) -> dict[str, Any]:
    """Start the cluster on the stack and fill its catalog; return `expected.json`."""
    addresses = dict(zip(DATACENTERS, ADDRESSES.values(), strict=False))

    def start(name: str) -> Agent:
        join = "" if name == "n1" else f"--join {addresses['n1']}"
        return stack.enter_context(running(name, f"--bind {addresses[name]} --datacenter {DATACENTERS[name]} {join}"))

    def wait_status(name: str, status: str) -> None:
        wait_until(f"{name} is {status}", lambda: members(get).get(name, {}).get("status") == status)

    agent = start("n1")
    get = partial(call, agent, "GET")
    stale = start("stale")
    wait_status("stale", "alive")
    register_critical(agent, "queue")
    register_critical(stale, "cache")
    register_external(agent, "printer", "192.0.2.1")  # keys are plain until there is a second datacenter

    west = start("west")
    time.sleep(REAP_AFTER_S)
    register_external(agent, "db1", "192.0.2.2")
    register_external(stale, "scanner", "192.0.2.3")
    register_external(west, "db1", "192.0.2.4")
    wait_until("both services are lost", lambda: lost_services(get) == ["cache", "queue"])
    time.sleep(6)  # members and loss marks are written behind
    assert set(external_instances(get, "east")) == {"printer", "db1", "scanner"}

    os.kill(stale.pid, signal.SIGKILL)
    wait_status("stale", "failed")
    call(agent, "PUT", "/v1/catalog/deregister", {"Node": "scanner"})
    call(agent, "DELETE", "/v1/cluster/registrations/cache")
    time.sleep(6)
    succeed("backup n1.backup --data-dir n1")
    return {"catalog": catalog(get), "killed_at": time.time()}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        with ExitStack() as stack:
            expected = fill(stack)
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("stale", "west"):
                archive.add(name, f"{name}-data")
            for name in ("n1", "n1.backup", "cluster.key", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
