"""Have a checkout save its backlogs: `python -m tests.compatibility.write_backlog CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of an agent that stopped cleanly, with unread direct messages, with user events
                   that its script had not started, and with a member in its ledger whose departure is still owed
    expected.json  the messages and the payloads of those events, oldest first, and the fields of the departure

The checkout must be later than 0.12.0, whose archive has the departure in `handler-departures.json`.
"""

import json
import os
import signal
import sys
import tarfile
import time
from pathlib import Path

from tests.compatibility.record import Agent, running, using, wait_until
from tests.compatibility.write_data import call

HANDLER = """
[[handler]]
name = "deploys"
events = ["user", "member-leave"]
script = "{script}"
"""
BLOCKED = "touch started; for i in $(seq 600); do kill -0 $PPID || break; sleep 0.1; done"
"""Runs until its agent has exited."""
HOLD_S = 3.5
"""Longer than member events are held, so that the join gets into the ledger. The blocked script cannot show that."""
MESSAGES = ("rebuild shard 7", "", "équipe")
EVENTS = ("v1", "v2")
DEPARTURE = ("n2", "127.0.0.1", "web", "role=web")


def statuses(agent: Agent) -> dict[str, str]:
    """Return the status of each member that the agent lists."""
    return {member["name"]: member["status"] for member in call(agent, "GET", "/v1/cluster/members")["members"]}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        Path("handlers.toml").write_text(HANDLER.format(script=BLOCKED))
        with running("n1", "--acl --config handlers.toml") as agent:
            for text in ("running", *EVENTS):
                call(agent, "POST", "/v1/cluster/user-events", {"name": "deploy", "text": text})
            for text in MESSAGES:
                call(agent, "POST", "/v1/cluster/messages", {"to": "n1", "text": text})
            wait_until("the script starts", Path("started").exists)
            with running("n2", f"--acl --tag role=web --join {agent.listening['gossip']}") as peer:
                wait_until("n2 joins", lambda: statuses(agent).get("n2") == "alive")
                time.sleep(HOLD_S)
                os.kill(peer.pid, signal.SIGINT)
                wait_until("n2 leaves", lambda: statuses(agent)["n2"] == "left")
            os.kill(agent.pid, signal.SIGTERM)
            os.waitpid(agent.pid, 0)
        for name in ("inbox.json", "handler-backlog.json", "ledgers.db"):
            if not Path("n1", name).exists():
                raise RuntimeError(f"n1 has saved no {name}")
        messages = [[agent.listening["id"], text] for text in MESSAGES]
        expected = {"messages": messages, "events": EVENTS, "departure": DEPARTURE}
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("n1", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
