"""Have a checkout store whether a host was replaced: `python -m tests.compatibility.write_absence CHECKOUT FILE`.

FILE is a .tar.xz with the data directory of one agent after each of three clean stops, and that of its namesake:

    contested/     it has seen the namesake running as a rival. It also has a member `crashed`, which has failed, and a
                   member `retired`, which was forced to leave
    n1/            it has left, and then yielded its name to the namesake
    returned/      it has its name back and has been among its peers again, but its absence is still open
    namesake/      the other agent that is called n1
    cluster.key    their key file
    expected.json  the time of the last stop, and the namesake's ID

`node/cluster/absence.py` defines these terms. As with `write_member`, a test must set the agents' clocks back and bind
`ADDRESSES`. The checkout must be 0.13.0 or later.
"""

import json
import shutil
import signal
import sys
import tarfile
import time
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, load, running, using, wait_until
from tests.compatibility.write_backlog import statuses
from tests.compatibility.write_data import call, hide_boot_id, stop
from tests.compatibility.write_isolation import count_members
from tests.compatibility.write_member import ADDRESSES, command

JOIN = f"--join {ADDRESSES['issuer']} --restart-grace 1s"
FLAGS = f"--bind {ADDRESSES['n1']} {JOIN}"


def lose_members(agent: Agent) -> None:
    """Have two members fail, and force one of them to leave."""
    with (
        running("crashed", f"--bind {ADDRESSES['crashed']} {JOIN}"),
        running("retired", f"--bind {ADDRESSES['retired']} {JOIN}"),
    ):
        wait_until("all four are alive", lambda: count_members(agent, "alive") == 4)
    wait_until("two have failed", lambda: count_members(agent, "failed") == 2)
    command(agent, "force-leave retired")
    wait_until("one has left", lambda: statuses(agent)["retired"] == "left")


def is_alive(observer: Agent, agent: Agent) -> bool:
    """Return whether one agent lists another as alive. The name is ambiguous, so this goes by the ID."""
    members = call(observer, "GET", "/v1/cluster/members?status=alive")["members"]
    return any(member["id"] == agent.listening["id"] for member in members)


def fill(peer: Agent) -> dict[str, Any]:
    """Take n1 through the three stages; return `expected.json`."""
    with running("n1", FLAGS) as agent:
        lose_members(agent)
        stop(agent)
    wait_until("the name is free", lambda: not is_alive(peer, agent))

    with running("namesake", f"--name n1 --bind {ADDRESSES['namesake']} {JOIN}") as namesake:
        wait_until("the namesake joins", lambda: is_alive(peer, namesake))
        with running("n1", FLAGS) as agent:
            wait_until("n1 sees its rival", lambda: is_alive(agent, namesake))
            stop(agent)
        shutil.copytree("n1", "contested")

        with running("n1", FLAGS) as agent:
            wait_until("n1 sees its peer", lambda: is_alive(agent, peer))
            stop(agent, signal.SIGINT)
        with running("n1", FLAGS) as agent:
            wait_until("n1 yields", lambda: "was replaced" in Path("n1.log").read_text())
            stop(agent)
        stop(namesake)
    wait_until("the name is free", lambda: not is_alive(peer, namesake))

    shutil.copytree("n1", "returned")
    with running("returned", f"--name n1 {FLAGS}") as agent:
        wait_until("n1 is back", lambda: is_alive(peer, agent))
        # The agent notices its peers at the next tick at the latest, and its stop stores the time of its return.
        time.sleep(load("node.cluster.replacement").TICK_S + load("node.cluster.absence").BACK_S + 1)
        stop(agent)
    return {"namesake_id": namesake.listening["id"], "killed_at": time.time()}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        with running("issuer", f"--bind {ADDRESSES['issuer']} --restart-grace 1s") as peer:
            Path("expected.json").write_text(json.dumps(fill(peer), indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("contested", "n1", "returned", "namesake", "cluster.key", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
