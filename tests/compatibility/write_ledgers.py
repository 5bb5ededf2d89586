"""Have a checkout write the ledgers of handlers: `python -m tests.compatibility.write_ledgers CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of an agent whose `ledgers.db` has a list of each kind: of a Serf-style script, a
                   named script, a JSON webhook and a Slack webhook. All were told of n2. That member left while n1 ran
                   without handlers, so only the ledgers say that its departure is owed
    expected.json  the time of the stop, and n2 as a webhook received it

As with `write_member`, a test must set the agent's clock back and bind `ADDRESSES`. The checkout must be 0.13.0 or
later.
"""

import json
import signal
import sys
import tarfile
import time
from pathlib import Path
from typing import Any

from tests.compatibility.record import running, using, wait_until
from tests.compatibility.write_backlog import statuses
from tests.compatibility.write_data import hide_boot_id, stop
from tests.compatibility.write_member import ADDRESSES
from tests.support.webhook_receiver import receiving_webhooks

HANDLERS = """
event_handlers = ['member-join,member-leave,tag:role:web={serf_script}']

[[handler]]
name = "{script_name}"
events = ["member-join", "member-leave"]
tags = {{ role = "web" }}
script = '{script}'

[[handler]]
name = "inventory"
events = ["member-join", "member-leave"]
tags = {{ role = "web" }}
url = "http://{address}/json"

[[handler]]
name = "chat"
format = "slack"
events = ["member-join", "member-leave"]
tags = {{ role = "web" }}
url = "http://{address}/slack"
"""
SCRIPT = 'sed "s/^/$SERF_EVENT /" >> "${{OUTPUT_DIR:-.}}/{output}"'
"""A ledger has the hash of each command, so a test chooses the directory without changing the text."""
OUTPUTS = ("serf.out", "script.out")
FLAGS = f"--bind {ADDRESSES['n1']} --region north --datacenter attic"


def format_handlers(address: str, script_name: str = "balancer") -> str:
    """Return the configuration of the four handlers, given the host and port of the webhooks."""
    serf_script, script = (SCRIPT.format(output=output) for output in OUTPUTS)
    return HANDLERS.format(address=address, script_name=script_name, serf_script=serf_script, script=script)


def fill() -> dict[str, Any]:
    """Run n1 with its handlers while n2 joins, and without them while n2 leaves; return `expected.json`."""
    with running("n2", f"{FLAGS} --bind {ADDRESSES['retired']} --tag role=web --tag team=équipe") as peer:
        with receiving_webhooks() as (address, received):
            Path("handlers.toml").write_text(format_handlers(address))
            with running("n1", f"{FLAGS} --config handlers.toml --join {ADDRESSES['retired']}") as agent:
                wait_until("the webhooks get the join", lambda: received["/json"] and received["/slack"])
                wait_until("the scripts get the join", lambda: all(Path(output).exists() for output in OUTPUTS))
                stop(agent)
        with running("n1", FLAGS) as agent:
            wait_until("n2 is alive", lambda: statuses(agent).get("n2") == "alive")
            stop(peer, signal.SIGINT)
            wait_until("n2 leaves", lambda: statuses(agent)["n2"] == "left")
            stop(agent)
    [[_, join]] = received["/json"]
    [member] = join["data"]["members"]
    return {"member": member, "killed_at": time.time()}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        Path("expected.json").write_text(json.dumps(fill(), indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("n1", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
