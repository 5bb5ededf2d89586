"""Have a checkout write the data of a cluster member: `python -m tests.compatibility.write_member CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent that had joined with a join token. It has a journal, a live, a
                   failed and a left member, inherited settings, join tokens and cluster tokens
    n1.backup      a backup, taken while that agent ran
    expected.json  the time of the kill, token secrets, and what the agent served just before

Unlike the contents of a `write_data` archive, these expire, and the node dials its peers. A test must therefore set the
agent's clock back, and bind `ADDRESSES` itself.
"""

import json
import os
import signal
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, load, running, succeed, using, wait_until
from tests.compatibility.write_data import call

ADDRESSES = {name: f"127.0.0.1:{port}" for port, name in enumerate(("n1", "issuer", "crashed", "retired"), 6021)}
"""The ports are below those that the kernel and the other tests allocate."""
SHARED = "--acl --cluster-tokens --region north --datacenter attic --reap-after 48h --restart-grace 1s"
KINDS = ("member", "service", "check", "admin", "agent")
MEMBER_FIELDS = ("id", "address", "status", "tags")


def members(get: Callable[[str], Any]) -> dict[str, Any]:
    """Return the members by name, given a function that fetches JSON."""
    return {one["name"]: {key: one[key] for key in MEMBER_FIELDS} for one in get("/v1/cluster/members")["members"]}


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


def command(agent: Agent, line: str) -> Any:
    """Run a command against an agent; return its JSON."""
    return json.loads(succeed(f"{line} --json --http {agent.listening['http']} --data-dir {agent.name}"))


def fill(stack: ExitStack) -> dict[str, Any]:
    """Start the cluster on the stack and give n1 a history; return the contents of `expected.json`."""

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

    crashed, retired = (start(name, f"--join-token {join['used']['token']}") for name in ("crashed", "retired"))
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
    return {
        "join_secrets": {kind: one["token"] for kind, one in join.items()},
        "secrets": {kind: one["token"] for kind, one in api.items()},
        "settings": inherited_settings(succeed("config show --json --data-dir n1")),
        "members": members(get),
        "tokens": tokens(get),
        "journal": journal(get),
        "killed_at": time.time(),
    }


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        # Within one boot, members age by uptime. The archive must behave the same on the machine that wrote it.
        load("node.storage.members").boot_id = lambda: "an earlier boot"
        with ExitStack() as stack:
            Path("expected.json").write_text(json.dumps(fill(stack), indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("n1", "n1.backup", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
