"""Have a checkout write records of the cluster: `python -m tests.compatibility.write_records CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent. It has copies of the records that three other hosts wrote or
                   lost, and none of those hosts is in the archive
    stale-data/    that of an agent that was killed earlier, and missed the deregistrations and other removals
    n1.backup      a backup, taken while n1 ran
    cluster.key    the key file of both
    expected.json  the time of the kill, and the `records` that each of the two agents served just before it was killed

| kind | both agents list | only `stale` lists, because n1 has |
|---|---|---|
| external node | `printer` | a tombstone for `scanner`, and a horizon that replaced the tombstone for `copier` |
| loss | `queue` (reaped), `web` (its ephemeral host failed), `worker` (left on an error) | a dismissal for `cache` |
| expectation | `api`, `job-*`, `pg` | a tombstone for `ftp` |

As with `write_member`, a test must set the agents' clocks back and bind `ADDRESSES`. The checkout must be 0.7.0 or
later. The command takes about two minutes, because an instance is reaped only after it has been critical for a minute.
"""

import json
import os
import signal
import sys
import tarfile
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import trio

from tests.compatibility.record import TIMEOUT_S, Agent, load, running, succeed, using, wait_until
from tests.compatibility.write_catalog import (
    REAP_AFTER_S,
    external_instances,
    lost_services,
    register_critical,
    register_external,
)
from tests.compatibility.write_data import call, hide_boot_id
from tests.compatibility.write_member import ADDRESSES, command, members

EXTERNAL_NODES = {"printer": "192.0.2.1", "copier": "192.0.2.2", "scanner": "192.0.2.3"}
ENTRIES_PER_NODE = 3
"""The external node itself, its service and its check."""
EXPECTATIONS = {
    "api": {"datacenters": ["dc1", "west"]},
    "pg": {"where": "anywhere"},
    "job-*": {"where": "never"},
    "ftp": {},
}
WRITE_BEHIND_S = 6
"""Members and copies of records reach the disk within this time."""


def records(get: Callable[[str], Any]) -> dict[str, Any]:
    """Return the external instances, the losses and the expectations by name, given a function that fetches JSON."""
    problems = get("/v1/cluster/services")["problems"]
    return {
        "external": external_instances(get, "dc1"),
        "lost_at": {one["name"]: one["lost_at"] for one in problems if one["lost_at"]},
        "expectations": {
            one["service"]: {key: one[key] for key in ("where", "datacenters", "changed_at")}
            for one in get("/v1/cluster/expectations")["expectations"]
        },
    }


def lower_tombstone_limit() -> None:
    """Have the second deregistration of a node cause a horizon, which otherwise takes thousands."""
    load("node.services.external.horizons").TOMBSTONES_MAX = ENTRIES_PER_NODE
    load("node.services.external.compaction").TOMBSTONES_KEPT = ENTRIES_PER_NODE


def leave_on_error(service: str, witness: Agent) -> None:
    """Run an embedded node that registers a service, and leaves on an error once the witness lists the instance."""

    async def run() -> None:
        shoal = import_module("shoal")
        config = shoal.Config.local(
            name="broken", bind=ADDRESSES["retired"], data_dir="broken", key_file="cluster.key", join=[ADDRESSES["n1"]]
        )
        with trio.fail_after(TIMEOUT_S):
            async with shoal.open_node(config) as node:
                await node.register(service, 80)
                is_listed = partial(call, witness, "GET", f"/v1/catalog/service/{service}")
                await trio.to_thread.run_sync(wait_until, f"{service} is listed", is_listed)
                await node.leave(on_error=True)

    # A node starts threads, so it gets its own process: this one still has commands to fork.
    if pid := os.fork():
        if os.waitpid(pid, 0)[1]:
            raise RuntimeError("the embedded node failed")
        return
    try:
        trio.run(run)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


def write_through(agent: Agent) -> None:
    """Register the external nodes, the expectations and the agent's own services."""
    for node, address in EXTERNAL_NODES.items():
        register_external(agent, node, address)
    for name, body in EXPECTATIONS.items():
        call(agent, "PUT", f"/v1/cluster/expectations/{name}", body)
    for name in ("web", "cache"):
        call(agent, "PUT", "/v1/agent/service/register", {"Name": name, "Port": 80})
    register_critical(agent, "queue")


def fill(stack: ExitStack) -> dict[str, Any]:
    """Start the cluster on the stack and write every kind of record; return `expected.json`."""

    def start(name: str, address: str, flags: str) -> Agent:
        return stack.enter_context(running(name, f"--bind {address} {flags}"))

    def wait_status(name: str, status: str) -> None:
        wait_until(f"{name} is {status}", lambda: members(get).get(name, {}).get("status") == status)

    def wait_lost(*names: str) -> None:
        wait_until(f"{names} are lost", lambda: lost_services(get) == lost_services(get_stale) == sorted(names))

    agent = start("n1", ADDRESSES["n1"], "")
    stale = start("stale", ADDRESSES["issuer"], f"--join {ADDRESSES['n1']}")
    spot = start("spot", ADDRESSES["crashed"], f"--join {ADDRESSES['n1']} --ephemeral")
    get, get_stale = partial(call, agent, "GET"), partial(call, stale, "GET")
    for name in ("stale", "spot"):
        wait_status(name, "alive")
    write_through(spot)
    leave_on_error("worker", agent)
    wait_status("broken", "left")
    remover = start("remover", ADDRESSES["retired"], f"--join {ADDRESSES['n1']}")
    time.sleep(REAP_AFTER_S)
    wait_lost("queue", "worker")
    os.kill(spot.pid, signal.SIGKILL)
    wait_lost("cache", "queue", "web", "worker")
    time.sleep(WRITE_BEHIND_S)
    outdated = records(get_stale)

    os.kill(stale.pid, signal.SIGKILL)
    wait_status("stale", "failed")
    call(remover, "DELETE", "/v1/cluster/registrations/cache")
    call(remover, "DELETE", "/v1/cluster/expectations/ftp")
    for node in ("copier", "scanner"):
        call(remover, "PUT", "/v1/catalog/deregister", {"Node": node})
        time.sleep(WRITE_BEHIND_S)
    wait_until("n1 has stored a horizon", has_horizon)
    command(remover, "leave")
    wait_status("remover", "left")
    time.sleep(WRITE_BEHIND_S)
    succeed("backup n1.backup --data-dir n1")
    return {"n1": records(get), "stale": outdated, "killed_at": time.time()}


def has_horizon() -> bool:
    """Return whether n1's database has a horizon. No route shows one, so this looks for the key of its row."""
    prefix = load("protocol.catalog.horizon").HORIZON_PREFIX
    row_key = f"record:{prefix.hex()}".encode()
    return any(row_key in file.read_bytes() for file in Path("n1").glob("state.db*"))


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        lower_tombstone_limit()
        with ExitStack() as stack:
            expected = fill(stack)
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            archive.add("stale", "stale-data")
            for name in ("n1", "n1.backup", "cluster.key", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
