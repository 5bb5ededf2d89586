"""Have a checkout write an isolated agent's data: `python -m tests.compatibility.write_isolation CHECKOUT FILE`.

FILE is a .tar.xz with:

    n1/            the data directory of a killed agent that had restarted and found both of its peers silent. It stores
                   when it was left alone, and a doubt about those peers that has lasted for `DOUBTED_S`. It also has a
                   dashboard token from each of three admin tokens: a `valid`, an `expiring` and a `revoked` one
    n1.backup      a backup, taken while that agent ran
    cluster.key    its key file
    expected.json  the time of the kill, the ID of each issuer, the secret of its dashboard token, and the members and
                   tokens that the agent served just before

As with `write_member`, a test must set the agent's clock back and bind `ADDRESSES`. The checkout must be 0.9.0 or
later. The command takes about a minute.
"""

import json
import sys
import tarfile
import time
from functools import partial
from pathlib import Path
from typing import Any

from tests.compatibility.record import Agent, running, succeed, using, wait_until
from tests.compatibility.write_data import call, hide_boot_id
from tests.compatibility.write_member import ADDRESSES, command, members, tokens
from tests.compatibility.write_records import WRITE_BEHIND_S

FLAGS = f"--bind {ADDRESSES['n1']} --acl"
ISSUER_LASTS_S = 3_600
"""The lifetime of the `expiring` issuer. A dashboard token would last for eight hours by itself."""
DOUBT_S = 45
"""How long an agent doubts a large loss."""
DOUBTED_S = 33
"""How much of that has passed in the archive. A test has to wait for the rest, and must have time to see it."""
SERVICE_SUMMARY = "/v1/cluster/services"
"""n1 knows no service, and the native API returns 503 in place of an empty result for as long as the doubt lasts."""


def sign_in(agent: Agent, issuer_secret: str) -> str:
    """Return the secret of a new dashboard token, which ends with the admin token that has the given secret."""
    code = call(agent, "POST", "/v1/cluster/sign-in/codes", token=issuer_secret)["code"]
    return call(agent, "POST", "/v1/cluster/sign-in", {"code": code})["token"]


def issue_tokens(agent: Agent) -> dict[str, Any]:
    """Create the issuers and their dashboard tokens; return their part of `expected.json`."""
    create = "token create --scope admin --name"
    issuers = {
        "valid": command(agent, f"{create} valid"),
        "expiring": command(agent, f"{create} expiring --expires {ISSUER_LASTS_S}s"),
        "revoked": command(agent, f"{create} revoked"),
    }
    secrets = {kind: sign_in(agent, issuer["token"]) for kind, issuer in issuers.items()}
    command(agent, f"token revoke {issuers['revoked']['id']}")
    return {"issuer_ids": {kind: issuer["id"] for kind, issuer in issuers.items()}, "secrets": secrets}


def count_members(agent: Agent, status: str) -> int:
    """Return how many members the agent lists with a status."""
    return len(call(agent, "GET", f"/v1/cluster/members?status={status}")["members"])


def fill() -> dict[str, Any]:
    """Run n1 three times: with its peers, until most of the doubt has passed, and once more; return `expected.json`."""
    with (
        running("p1", f"--bind {ADDRESSES['crashed']}"),
        running("p2", f"--bind {ADDRESSES['retired']} --join {ADDRESSES['crashed']}"),
        running("n1", f"{FLAGS} --join {ADDRESSES['crashed']}") as agent,
    ):
        wait_until("all three are alive", lambda: count_members(agent, "alive") == 3)
        issued = issue_tokens(agent)
        time.sleep(WRITE_BEHIND_S)

    # n1 was killed first, so it has not seen the processes of its peers exit, and cannot explain their silence.
    with running("n1", FLAGS) as agent:
        wait_until("both peers have failed", lambda: count_members(agent, "failed") == 2)
        time.sleep(DOUBTED_S)

    # After a reboot, only the time up to the last write of the member list counts as doubted. A start writes that list.
    with running("n1", FLAGS) as agent:
        get = partial(call, agent, "GET")
        served = {"members": members(get), "tokens": tokens(get)}
        succeed("backup n1.backup --data-dir n1")
        if agent.request("http", "GET", SERVICE_SUMMARY)[0] != 503:
            raise RuntimeError("the doubt of n1 ended before it was killed: run this command again")
    return issued | served | {"killed_at": time.time()}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        Path("expected.json").write_text(json.dumps(fill(), indent=2))
        with tarfile.open(file, "w:xz") as archive:
            for name in ("n1", "n1.backup", "cluster.key", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
