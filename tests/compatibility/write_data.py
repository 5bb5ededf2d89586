"""Have a checkout write a data directory and a backup: `python -m tests.compatibility.write_data CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory, as an agent that was killed left it, with undelivered webhooks
    n1.backup      a backup, taken while that agent ran
    first.license  the license that the agent is started with; its renewal is in the data directory only
    expected.json  token secrets, the `stored_state` that the same checkout served after a restart, the event cursors
                   and the queued webhooks

Nothing in it depends on today's date, and the node has no peer left that it would try to reach.
"""

import json
import os
import shutil
import signal
import socket
import sqlite3
import sys
import tarfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.compatibility.record import STRANGER, Agent, load, running, succeed, using, wait_until

FLAGS = "--license first.license --acl"
SERVICES = (
    {
        "Name": "web",
        "ID": "web-1",
        "Port": 8080,
        "Tags": ["v1", "blue"],
        "Meta": {"owner": "équipe"},
        "Weights": {"Passing": 3, "Warning": 1},
        "Check": {"TTL": "1h", "Notes": "a note"},
    },
    {"Name": "db", "Address": "192.0.2.7", "Port": 5432},
)
CHECKS = (
    {"Name": "memory", "TTL": "10m"},
    {"Name": "db page", "ID": "page", "ServiceID": "db", "HTTP": "http://127.0.0.1:1/health", "Interval": "1h"},
)
EXTERNAL = {"Node": "printer", "Address": "192.0.2.9", "Service": {"Service": "print", "Port": 631}}
CHECK_FIELDS = ("Name", "Notes", "ServiceID", "Type")
"""Without status and output: a TTL check expires while the archive sits in the repository."""
HANDLERS = """
[[handler]]
name = "deploys"
events = ["user"]
url = "http://{address}/deploys"

[[handler]]
name = "alerts"
format = "alertmanager"
url = "http://{address}/alerts"
"""


def stored_state(get: Callable[[str], Any]) -> dict[str, Any]:
    """Return what a node has stored, given a function that fetches JSON from its Consul listener."""
    identity = get("/v1/cluster/identity")
    [member] = get("/v1/cluster/members")["members"]
    return {
        "identity": {key: identity[key] for key in ("peer_id", "public_key", "cluster_id")},
        "tags": member["tags"],
        "keys": sorted([key["id"], key["state"]] for key in get("/v1/cluster/keys")["keys"]),
        "tokens": {token["id"]: token | {"last_used_at": None} for token in get("/v1/cluster/tokens")["tokens"]},
        "revocations": {one["id"]: one for one in get("/v1/cluster/revocations")["revocations"]},
        "license": get("/v1/cluster/license")["license"],
        "services": get("/v1/agent/services"),
        "checks": {id: {key: one[key] for key in CHECK_FIELDS} for id, one in get("/v1/agent/checks").items()},
        "external": [[one["Node"], one["Address"], one["ServicePort"]] for one in get("/v1/catalog/service/print")],
    }


def call(agent: Agent, method: str, target: str, body: Any = None, *, token: str = "") -> Any:
    """Send a request that has to succeed; return its JSON."""
    status, _, text = agent.request("consul", method, target, body, token=token)
    if status >= 300:
        raise RuntimeError(f"{method} {target}: {status} {text}")
    return json.loads(text or "null")


def stop(agent: Agent, how: signal.Signals = signal.SIGTERM) -> None:
    """Send a signal, and wait until the agent has exited. SIGINT makes it leave first."""
    os.kill(agent.pid, how)
    os.waitpid(agent.pid, 0)


def fill(agent: Agent, peer: Agent) -> dict[str, str]:
    """Store something of every kind; return the secrets of a valid and a revoked token."""
    link = f"--http {agent.listening['http']} --data-dir {agent.name}"
    for service in SERVICES:
        call(agent, "PUT", "/v1/agent/service/register", service)
    for check in CHECKS:
        call(agent, "PUT", "/v1/agent/check/register", check)
    call(agent, "PUT", "/v1/agent/service/maintenance/db?enable=true&reason=moving")
    call(agent, "PUT", "/v1/catalog/register", EXTERNAL)
    for line in (
        "tags --set rack=a1 --set role=db",
        "license apply renewed.license",
        f"peers add {peer.listening['gossip']}",
        "event first one",
        "event second two",
    ):
        succeed(f"{line} {link}")
    succeed(f"event third three --http {peer.listening['http']} --data-dir {peer.name}")
    wait_until("the events arrive", lambda: len(call(agent, "GET", "/v1/event/list")) == 3)
    os.kill(peer.pid, signal.SIGKILL)
    wait_until("the peer fails", lambda: call(agent, "GET", "/v1/cluster/members?status=failed")["members"])
    for line in (
        f"peers delete {peer.listening['id']} --rotate",
        f"peers revoke {STRANGER}",
        "keys add",
    ):
        succeed(f"{line} {link}")
    valid, revoked = (
        json.loads(succeed(f"token create --name {name} --scope node:read --json {link}"))
        for name in ("monitoring", "former")
    )
    succeed(f"token revoke {revoked['id']} {link}")
    return {"valid": valid["token"], "revoked": revoked["token"]}


def stored_events(directory: Path) -> dict[str, Any]:
    """Return the event cursors and the webhook queues, as the checkout reads them."""
    with closing(load("node.storage.store").Store.open(directory)) as store:
        found = {"cursors": cursor_rows(store)}
    for file in (directory / "webhooks").glob("*.db"):
        with closing(sqlite3.connect(file)) as queue:
            rows = queue.execute("SELECT id, body FROM entries ORDER BY position")
            found[file.name.partition(".")[0]] = [[id, json.loads(body)] for id, body in rows]
    return found


def cursor_rows(store: Any) -> list[list[Any]]:
    """Return a store's event cursors as JSON values."""
    return sorted([one.sender.hex(), one.run, one.segment, one.number, one.ltime] for one in store.load_cursors())


def hide_boot_id() -> None:
    """Keep this machine's boot ID out of the archive, so that it behaves the same on the machine that wrote it.

    Within one boot, members age by uptime and checks can keep their results.
    """
    for module in ("node.storage.members", "node.storage.services"):
        load(module).boot_id = lambda: "an earlier boot"


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout), socket.socket() as closed:
        hide_boot_id()
        closed.bind(("127.0.0.1", 0))
        Path("handlers.toml").write_text(HANDLERS.format(address=f"127.0.0.1:{closed.getsockname()[1]}"))
        succeed("license issue first.license --id acme --max-nodes 5 --new-issuer issuer.key")
        succeed("license issue renewed.license --id acme --max-nodes 9 --issuer issuer.key")
        with running("n1", f"{FLAGS} --config handlers.toml") as agent, running("n2", FLAGS) as peer:
            secrets = fill(agent, peer)
            succeed("backup n1.backup --data-dir n1")
        shutil.copytree("n1", "restarted")
        Path("n1").rename("killed")
        Path("restarted").rename("n1")
        events = stored_events(Path("n1"))
        with running("n1", FLAGS) as agent:
            state = stored_state(lambda target: call(agent, "GET", target))
        Path("expected.json").write_text(json.dumps({"secrets": secrets, "state": state} | events, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            archive.add("killed", "n1")
            for name in ("n1.backup", "first.license", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
