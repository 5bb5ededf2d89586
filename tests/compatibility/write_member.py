"""Have a checkout write the data of a cluster member: `python -m tests.compatibility.write_member CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent that had joined with a join token. It has a journal, a live, a
                   failed and a left member, inherited settings, join tokens and cluster tokens. The newest journal
                   entries are only in `journal.db-spool`. After 0.12.0, the journal also has states of services, and
                   the failed member is dial-only
    n1.backup      a backup, taken while that agent ran
    expected.json  the time of the kill, token secrets, what the agent served just before, the spooled entries and the
                   stored peer states

Unlike the contents of a `write_data` archive, these expire, and the node dials its peers. A test must therefore set the
agent's clock back, and bind `ADDRESSES` itself.

The checkout must be 0.3.0 or later. The archive of 0.2.0 has no spool, no peer states and no `inherited.json`.
"""

import json
import os
import shutil
import signal
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, load, running, succeed, using, wait_until
from tests.compatibility.write_data import call, hide_boot_id

ADDRESSES = {
    name: f"127.0.0.1:{port}" for port, name in enumerate(("n1", "issuer", "crashed", "retired", "namesake"), 6021)
}
"""The ports are below those that the kernel and the other tests allocate."""
SHARED = "--acl --cluster-tokens --region north --datacenter attic --reap-after 48h --restart-grace 1s"
KINDS = ("member", "service", "check", "admin", "agent")
MEMBER_FIELDS = ("id", "address", "status", "tags", "is_dial_only")
SPOOLED_FIELDS = ("event", "name", "text", "id", "node")


def members(get: Callable[[str], Any]) -> dict[str, Any]:
    """Return the members by name, given a function that fetches JSON."""
    listed = get("/v1/cluster/members")["members"]
    return {one["name"]: {key: one[key] for key in MEMBER_FIELDS if key in one} for one in listed}


def tokens(get: Callable[[str], Any]) -> dict[str, Any]:
    """Return the API tokens and the join tokens by ID."""
    return {
        "api": {one["id"]: one | {"last_used_at": None} for one in get("/v1/cluster/tokens")["tokens"]},
        "join": {one["id"]: one for one in get("/v1/cluster/join-tokens")["join_tokens"]},
    }


def journal(get: Callable[[str], Any]) -> list[Any]:
    """Return the journal, oldest first."""
    return get("/v1/cluster/journal?" + "&".join(f"kind={kind}" for kind in KINDS))["entries"][::-1]


def inherited_settings(shown: str) -> dict[str, Any]:
    """Return the settings that came with a join token, given the output of `shoal config show --json`."""
    settings = json.loads(shown)["settings"]
    return {key: one["value"] for key, one in settings.items() if one["source"] == "join token"}


def peer_states(store: Any) -> dict[str, str]:
    """Return the stored state of each peer, by its `role` tag, which is also its name."""
    _, rows = store.load_members()
    return {dict(row.tags)["role"]: row.state.value for row in rows.values()}


def spooled_entries() -> list[dict[str, str]]:
    """Return the registrations that are in n1's spool but not in its journal database, as the checkout reads them."""
    spool = load("node.journal.spool").Spool(Path("n1/journal.db"))
    registrations = [seen.entry for seen in spool.read() if seen.entry.event == "service-register"]
    return [{key: getattr(entry, key) for key in SPOOLED_FIELDS} for entry in registrations]


def fill_spool(peer: Agent) -> None:
    """Have n1 append two batches to its spool. Reading its journal afterward would move them to the database."""
    for name in ("cache", "queue"):
        call(peer, "PUT", "/v1/agent/service/register", {"Name": name, "Port": 80})
        wait_until(f"{name} is spooled", lambda name=name: any(one["name"] == name for one in spooled_entries()))


def read_after_kill() -> dict[str, Any]:
    """Return the parts of `expected.json` that come from n1's files."""
    if not (spooled := spooled_entries()):
        raise RuntimeError("n1 emptied its spool before it was killed: run this command again")
    copy = shutil.copytree("n1", "copy")  # opening the database would checkpoint its write-ahead log
    with closing(load("node.storage.store").Store.open(Path(copy))) as store:
        return {"spooled": spooled, "peer_states": peer_states(store)}


def command(agent: Agent, line: str) -> Any:
    """Run a command against an agent; return its JSON."""
    return json.loads(succeed(f"{line} --json --http {agent.listening['http']} --data-dir {agent.name}"))


def fill(stack: ExitStack) -> dict[str, Any]:
    """Start the cluster on the stack and give n1 a history; return what n1 served, for `expected.json`."""

    def start(name: str, flags: str) -> Agent:
        return stack.enter_context(running(name, f"--bind {ADDRESSES[name]} --tag role={name} {flags}"))

    def get(target: str) -> Any:
        return call(agent, "GET", target)

    def wait_status(name: str, status: str) -> None:
        wait_until(f"{name} is {status}", lambda: members(get).get(name, {}).get("status") == status)

    key = load("node.storage.key_file").write_signing_key(Path("operator.key")).public_key
    public_key = load("protocol.license.signing_key").format_public_key(key)
    issuer = start("issuer", f"{SHARED} --revocation-operator-key={public_key}")
    agent = start("n1", f"--join-token {command(issuer, 'join-token create')['token']}")
    join = {kind: command(agent, "join-token create --uses 2") for kind in ("valid", "used", "revoked")}
    create = "token create --cluster --operator-key operator.key --scope node:read --name"
    api = {kind: command(agent, f"{create} {kind}") for kind in ("valid", "revoked")}
    command(agent, f"join-token revoke {join['revoked']['id']}")
    command(agent, f"token revoke {api['revoked']['id']}")

    joining = f"--join-token {join['used']['token']}"
    crashed = start("crashed", f"{joining} --dial-only" if "dial-only" in succeed("agent --help") else joining)
    retired = start("retired", joining)
    call(crashed, "PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}})
    wait_until("the service arrives", lambda: get("/v1/catalog/service/web"))
    call(crashed, "PUT", "/v1/agent/check/pass/service:web")
    wait_until("the service passes", lambda: get("/v1/health/service/web?passing"))
    wait_status("retired", "alive")
    command(retired, "leave")
    wait_status("retired", "left")
    os.kill(crashed.pid, signal.SIGKILL)
    wait_status("crashed", "failed")
    time.sleep(6)  # members and the journal are written behind
    succeed("backup n1.backup --data-dir n1")
    served = {
        "join_secrets": {kind: one["token"] for kind, one in join.items()},
        "secrets": {kind: one["token"] for kind, one in api.items()},
        "settings": inherited_settings(succeed("config show --json --data-dir n1")),
        "members": members(get),
        "tokens": tokens(get),
        "journal": journal(get),
    }
    fill_spool(issuer)
    return served | {"killed_at": time.time()}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        with ExitStack() as stack:
            served = fill(stack)
        Path("expected.json").write_text(json.dumps(served | read_after_kill(), indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("n1", "n1.backup", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
