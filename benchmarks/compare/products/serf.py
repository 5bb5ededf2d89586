"""HashiCorp's Serf, as Debian packages it: https://github.com/hashicorp/serf."""

import base64
import gzip
import re
import shutil
import subprocess

from shoal.benchmarks.compare.events import Observation, ObservedStatus
from shoal.benchmarks.compare.products.product import PEERS, NodeSpec, Product

PROGRAM = PEERS / "serf" / "usr" / "bin" / "serf"
CHANGELOG = PEERS / "serf" / "usr" / "share" / "doc" / "serf" / "changelog.Debian.gz"
LINE_LENGTH_MAX = 200
RETRY_INTERVAL = "1s"
"""The join retry interval, for nodes that start before the seed is listening. Serf's default is 30 s."""
VERSION_MAX_S = 10.0
STATUSES = {"Join": ObservedStatus.ALIVE, "Failed": ObservedStatus.FAILED, "Leave": ObservedStatus.LEFT}
_EVENT = re.compile(r"serf: EventMember(Join|Failed|Leave): (\S+)")
_SUSPECT = re.compile(r"memberlist: Suspect (\S+) has failed, no acks received")
"""Logged by the nodes whose own probe failed; a node that learns of a suspicion by gossip logs nothing."""


class Serf(Product):
    """`serf agent`, with a snapshot so that it rejoins its cluster after a restart."""

    name = "serf"

    def why_not(self) -> str:
        if self._program():
            return ""
        return "serf is not installed: run `make peers`, or put `serf` on the PATH."

    def version(self) -> str:
        """Return the package version if available, because Debian's 0.9.4 binary reports 0.8.2-dev."""
        if self._program() == str(PROGRAM) and CHANGELOG.is_file():
            with gzip.open(CHANGELOG, "rt", errors="replace") as file:
                return file.readline(LINE_LENGTH_MAX).partition("(")[2].partition(")")[0]
        done = subprocess.run(
            [self._program(), "version"], capture_output=True, text=True, check=False, timeout=VERSION_MAX_S
        )
        return f"that prints {(done.stdout.splitlines() or ['nothing'])[0].strip()}"

    def command(self, node: NodeSpec) -> list[str]:
        """Return the agent's command line, with a log level that includes suspicions."""
        command = [
            *(self._program(), "agent", f"-node={node.name}", f"-bind={node.address}", "-profile=lan"),
            *(f"-rpc-addr=127.0.0.1:{node.side_port}", "-log-level=info"),
            f"-snapshot={node.directory / node.name}.snapshot",
        ]
        if node.key:
            command.append(f"-encrypt={base64.b64encode(node.key).decode()}")
        for seed in node.seeds:
            command += [f"-retry-join={seed}", f"-retry-interval={RETRY_INTERVAL}"]
        return command

    def parse(self, line: str) -> Observation | None:
        if (found := _EVENT.search(line)) is not None:
            return Observation(STATUSES[found[1]], found[2])
        found = _SUSPECT.search(line)
        return Observation(ObservedStatus.SUSPECT, found[1]) if found is not None else None

    def _program(self) -> str:
        return str(PROGRAM) if PROGRAM.is_file() else shutil.which("serf") or ""
