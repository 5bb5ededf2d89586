"""Have a checkout write endings and guesses: `python -m tests.compatibility.write_endings CHECKOUT FILE`.

An *ending* is the last state of an ephemeral member, and a *guess* is a loss that its node has not published yet
(`node.services.loss_guesses`). FILE is a .tar.xz with:

    n1/            the data directory of a killed agent that had outlived all its peers
    stale-data/    that of an agent that was off while the others ended, and then ran alone until it was killed
    n1.backup      a backup, taken while n1 ran
    cluster.key    the key file of both
    expected.json  the time of the last kill, the members' IDs, and for each of the two agents the `lost_at` that it
                   served just before it was killed, and what it had `stored`

| member | how it ended | n1 stores | `stale` stores |
|---|---|---|---|
| `batch` | deregistered `job`, and failed with `cron` | a settled ending | a wrong guess for `job`, from its journal |
| `retired` | left | a settled ending | |
| `parked` | failed in maintenance with `db` | a record with the maintenance bit | the same |
| `spot` | failed last, with `web` | an unsettled ending, and a guess for `web` | |

All but `parked` are ephemeral. As with `write_member`, a test must set the agents' clocks back and bind `ADDRESSES`.
The checkout must be 0.8.0 or later. The command takes about two minutes, because an ending takes 30 s to settle.
"""

import json
import os
import signal
import sqlite3
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, running, succeed, using, wait_until
from tests.compatibility.write_catalog import lost_services
from tests.compatibility.write_data import call, hide_boot_id
from tests.compatibility.write_member import ADDRESSES, command, members
from tests.compatibility.write_records import WRITE_BEHIND_S

ENDING_FIELDS = ("incarnation", "fact_version", "service_digests", "at_ms", "is_settled")
LOSS_FIELDS = ("instance_id", "at_ms", "datacenter", "owner", "node", "incarnation", "has_failed", "fact_version")


def lost_at(get: Callable[[str], Any]) -> dict[str, str]:
    """Return the time of each lost service's loss, given a function that fetches JSON."""
    return {one["name"]: one["lost_at"] for one in get("/v1/cluster/services")["problems"] if one["lost_at"]}


def open_state(path: Path) -> sqlite3.Connection:
    """Open a database for reading. Agents after 0.9.0 lock SQLite out, and have a reader of their own."""
    if find_spec("shoal.node.storage.snapshot"):
        return import_module("shoal.node.storage.snapshot").load_snapshot(path)
    return sqlite3.connect(f"file:{path}?mode=ro", uri=True)


def stored_values(directory: Path, prefix: bytes) -> dict[bytes, bytes]:
    """Return the stored records of one kind, by the rest of their keys. The agent may be running."""
    row_prefix = f"record:{prefix.hex()}"
    with closing(open_state(directory / "state.db")) as database:
        rows = database.execute("SELECT key, value FROM meta WHERE key GLOB ?", (f"{row_prefix}*",))
        return {bytes.fromhex(key.removeprefix(row_prefix)): value for key, value in rows}


def describe(record: Any, names: tuple[str, ...]) -> dict[str, Any]:
    """Return some fields of a record as JSON values."""
    values = {name: getattr(record, name) for name in names}
    return {name: value.hex() if isinstance(value, bytes) else value for name, value in values.items()}


def stored_endings(directory: Path) -> dict[str, Any]:
    """Return the stored endings by member ID, as the checkout reads them. No route shows them."""
    module = import_module("shoal.protocol.catalog.ending")
    format_ulid = import_module("shoal.protocol.ulid").format_ulid
    values = stored_values(directory, module.ENDING_PREFIX)
    return {format_ulid(id): describe(module.Ending.decode(value), ENDING_FIELDS) for id, value in values.items()}


def stored_guesses(directory: Path) -> dict[str, Any]:
    """Return the stored guesses by service, as the checkout reads them. No route tells them from other losses."""
    module = import_module("shoal.protocol.catalog.loss")
    losses = map(module.Loss.decode, stored_values(directory, module.LOSS_RECORD_PREFIX).values())
    return {loss.service: describe(loss, LOSS_FIELDS) for loss in losses if loss.is_guess}


def stored(directory: Path) -> dict[str, Any]:
    """Return the stored endings and guesses."""
    return {"endings": stored_endings(directory), "guesses": stored_guesses(directory)}


def offer(agent: Agent, service: str, *witnesses: Agent) -> None:
    """Register a service, and wait until the witnesses list that instance."""

    def is_listed(witness: Agent) -> bool:
        return any(one["Node"] == agent.name for one in call(witness, "GET", f"/v1/catalog/service/{service}"))

    call(agent, "PUT", "/v1/agent/service/register", {"Name": service, "Port": 80})
    wait_until(f"{service} is listed", lambda: all(map(is_listed, witnesses)))


def fill(stack: ExitStack) -> dict[str, Any]:
    """Start the cluster on the stack, and end its members one by one; return `expected.json`."""

    def start(name: str, address: str, flags: str = "") -> Agent:
        started = stack.enter_context(running(name, f"--bind {address} --join {ADDRESSES['n1']} {flags}"))
        wait_status(name, "alive")
        return started

    def wait_status(name: str, status: str) -> None:
        wait_until(f"{name} is {status}", lambda: members(get).get(name, {}).get("status") == status)

    def crash(peer: Agent) -> None:
        os.kill(peer.pid, signal.SIGKILL)
        wait_status(peer.name, "failed")

    def count_settled() -> int:
        return sum(ending["is_settled"] for ending in stored_endings(Path("n1")).values())

    agent = stack.enter_context(running("n1", f"--bind {ADDRESSES['n1']}"))
    get = partial(call, agent, "GET")
    stale = start("stale", ADDRESSES["issuer"])
    parked = start("parked", ADDRESSES["crashed"])
    batch = start("batch", ADDRESSES["retired"], "--ephemeral")
    offer(parked, "db", agent, stale)
    call(parked, "PUT", "/v1/agent/maintenance?enable=true&reason=reboot")
    offer(batch, "job", agent, stale)
    time.sleep(WRITE_BEHIND_S)
    crash(stale)

    # n1 offers `cron` too, so the ending of `batch` names a service although nothing is lost.
    offer(agent, "cron", batch)
    offer(batch, "cron", agent)
    call(batch, "PUT", "/v1/agent/service/deregister/job")
    wait_until("job is retired", lambda: "job" not in get("/v1/catalog/services"))
    crash(batch)
    retired = start("retired", ADDRESSES["retired"], "--ephemeral")
    command(retired, "leave")
    wait_status("retired", "left")
    wait_until("both endings are settled", lambda: count_settled() == 2)

    # Without a live peer, n1 neither publishes its guess about `spot` nor settles that ending.
    spot = start("spot", ADDRESSES["retired"], "--ephemeral")
    offer(spot, "web", agent)
    crash(parked)
    crash(spot)
    wait_until("web is lost", lambda: lost_services(get) == ["web"])
    time.sleep(WRITE_BEHIND_S)
    succeed("backup n1.backup --data-dir n1")
    ids = {name: one["id"] for name, one in members(get).items()}
    current = {"lost_at": lost_at(get), "stored": stored(Path("n1"))}
    os.kill(agent.pid, signal.SIGKILL)

    stale = stack.enter_context(running("stale", f"--bind {ADDRESSES['issuer']}"))
    get_stale = partial(call, stale, "GET")
    wait_until("stale stops waiting for a sync", lambda: stale.request("http", "GET", "/v1/cluster/services")[0] == 200)
    wait_until("job is lost", lambda: lost_services(get_stale) == ["job"])
    time.sleep(WRITE_BEHIND_S)
    outdated = {"lost_at": lost_at(get_stale), "stored": stored(Path("stale"))}
    return {"n1": current, "stale": outdated, "ids": ids, "killed_at": time.time()}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        with ExitStack() as stack:
            expected = fill(stack)
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            archive.add("stale", "stale-data")
            for name in ("n1", "n1.backup", "cluster.key", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
