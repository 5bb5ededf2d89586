"""Have a checkout record the states of services: `python -m tests.compatibility.write_states CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent. Its journal has states of services, a period in which they were
                   unknown, and failures of members that were unconfirmed. The end of one such failure and the last
                   state of `web` are only in `journal.db-spool`
    expected.json  the time of the kill, and the journal and the states that the same checkout served after a restart

As with `write_member`, a test must set the agent's clock back and bind `ADDRESSES`. The checkout must be 0.13.0 or
later. The command takes about a minute.
"""

import json
import os
import shutil
import signal
import sys
import tarfile
import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, load, running, using, wait_until
from tests.compatibility.write_data import call, hide_boot_id
from tests.compatibility.write_isolation import count_members
from tests.compatibility.write_member import ADDRESSES, journal

FLAGS = f"--bind {ADDRESSES['n1']}"
RECORD_S = 3.0
"""Longer than a state must last to be recorded. A search could show that, but it would empty the spool."""


def history(get: Callable[[str], Any], until: float) -> list[Any]:
    """Return the journal's entries up to a Unix time, oldest first."""
    return [entry for entry in journal(get) if datetime.fromisoformat(entry["time"]).timestamp() <= until]


def states_at(get: Callable[[str], Any], at: float) -> dict[str, str]:
    """Return the state that each service had at a Unix time."""
    since = datetime.fromtimestamp(at, UTC).strftime("%FT%T.%fZ")
    states = get(f"/v1/cluster/journal?states=true&since={since}")["states"]
    return {f"{one['name']} in {one['datacenter']}": one["status"] for one in states}


def read_spool() -> list[Any]:
    """Return the observations in n1's spool, as the checkout reads them."""
    return list(load("node.journal.spool").Spool(Path("n1/journal.db")).read())


def register(agent: Agent, name: str) -> None:
    """Register a service whose check is passing."""
    call(agent, "PUT", "/v1/agent/service/register", {"Name": name, "Check": {"TTL": "1h", "Status": "passing"}})


def fill() -> dict[str, float]:
    """Give n1 its history; return a time at which all services were passing, and that of the last entry."""
    with (
        running("p1", f"--bind {ADDRESSES['crashed']}") as first,
        running("p2", f"--bind {ADDRESSES['retired']} --join {ADDRESSES['crashed']}") as second,
        running("n1", f"{FLAGS} --join {ADDRESSES['crashed']}") as agent,
    ):
        wait_until("all three are alive", lambda: count_members(agent, "alive") == 3)
        register(first, "db")
        register(first, "web")
        # The journal commits once after the first sync has settled. That must not empty the spool later on.
        time.sleep(load("node.journal.recorder").SETTLE_S + RECORD_S)
        passing_at = time.time()

        for peer in (first, second):
            os.kill(peer.pid, signal.SIGSTOP)
        wait_until("both peers have failed", lambda: count_members(agent, "failed") == 2)
        time.sleep(RECORD_S)

        # The end of the isolation causes a commit too, so only the return of the second peer stays in the spool.
        os.kill(first.pid, signal.SIGCONT)
        wait_until("one peer is back", lambda: count_members(agent, "failed") == 1)
        time.sleep(RECORD_S)
        os.kill(second.pid, signal.SIGCONT)
        wait_until("both peers are back", lambda: count_members(agent, "failed") == 0)
        call(first, "PUT", "/v1/agent/check/fail/service:web")
        wait_until("web is down", lambda: any(seen.entry.status == "down" for seen in read_spool()))
    spooled = read_spool()
    if not any(seen.was_unreachable for seen in spooled):
        raise RuntimeError("n1 emptied its spool before it was killed: run this command again")
    return {"passing_at": passing_at, "spooled_at": max(seen.entry.at for seen in spooled)}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        expected: dict[str, Any] = fill() | {"killed_at": time.time()}
        shutil.copytree("n1", "copy")
        with running("copy", f"{FLAGS} --name n1") as agent:
            get = partial(call, agent, "GET")
            expected["journal"] = history(get, expected["spooled_at"])
            expected["states"] = states_at(get, expected["passing_at"])
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("n1", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
