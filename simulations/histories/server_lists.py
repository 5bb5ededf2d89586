"""The load balancers that a machine's event handlers maintain. `departures` checks their lists.

The handlers are the agent's own code, with its queues and its files. Only the last step is simulated: a script is a
function of its environment and input, and a webhook's receiver is a function of the request's body. Both add a server
on `member-join`, and remove it on `member-leave` or `member-failed`. They know a server by its name and address, and
remember nothing else. Users treat the suffix in `n3~CBSQ` either way, so one receiver drops it, and the other keeps it.

A run takes effect at its end. One that the agent's exit interrupts has none, as when systemd kills it with the agent.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from math import inf
from pathlib import Path
from unittest.mock import patch

import trio

from shoal.agent.handlers import script, webhook_courier
from shoal.node.config.handlers import HandlerSpec, parse_spec, read_tables
from shoal.node.runtime.host import current_host
from shoal.simulations.histories.view import TAG, Server, ServerList, host_of
from shoal.simulations.operations.host import VirtualHost
from shoal.simulations.operations.machine import Machine

JOIN = "member-join"
DEPARTURES = ("member-leave", "member-failed")
SCRIPTS = "serf-scripts"
TAGGED_SCRIPT = "tagged-script"
WEBHOOK = "webhook"
TAGGED_WEBHOOK = "tagged-webhook"
RECEIVER_URL = "http://receiver.invalid/"
FIRST_TAG = "1"
"""The value of `TAG` after a member's first `tag` step."""


class ServerLists:
    """The four lists of one machine. They outlive its processes."""

    def __init__(self, machine: Machine, queue_size: int | None) -> None:
        self.machine = machine
        self._queue_size = queue_size
        self._lists: dict[str, dict[Server, int]] = {
            name: {} for name in (SCRIPTS, TAGGED_SCRIPT, WEBHOOK, TAGGED_WEBHOOK)
        }
        """Each server has the number of the process that last added it."""
        self._process_count = 0
        self._tag = ""
        self._stalled_until = -inf
        machine.handlers = self._specs()
        machine.on_start.append(self._on_start)
        machine.on_wipe.append(self.clear)

    def _specs(self) -> tuple[HandlerSpec, ...]:
        """A script's command, and the path of a URL, is the name of the list."""
        common: dict[str, object] = {"events": [JOIN, *DEPARTURES], "timeout": "5m"}
        if self._queue_size is not None:
            common["queue_size"] = self._queue_size
        tags = {TAG: self._tag}
        tables: list[dict[str, object]] = [
            {"name": TAGGED_SCRIPT, "script": TAGGED_SCRIPT, "tags": tags},
            {"name": WEBHOOK, "url": RECEIVER_URL + WEBHOOK},
            {"name": TAGGED_WEBHOOK, "url": RECEIVER_URL + TAGGED_WEBHOOK, "tags": tags},
        ]
        return (
            parse_spec(f"{JOIN}={SCRIPTS}"),
            parse_spec(f"{','.join(DEPARTURES)}={SCRIPTS}"),
            *read_tables([common | table for table in tables], Path("shoal.toml")),
        )

    def _on_start(self) -> None:
        self._process_count += 1

    def clear(self) -> None:
        """Empty the lists, as the manual advises if the agent's data was replaced, restored or not writable."""
        for servers in self._lists.values():
            servers.clear()

    def stall(self, seconds: float) -> None:
        """Let no run or request that begins from now on end before this time has passed."""
        self._stalled_until = max(self._stalled_until, trio.current_time() + seconds)

    def retag(self) -> None:
        """Switch the tagged handlers between the members without a tag and those with their first, and reload."""
        self._tag = "" if self._tag else FIRST_TAG
        self.machine.handlers = self._specs()
        if self.machine.is_running:
            self.machine.reload_handlers()

    async def handle(self, list_name: str, kind: str, servers: Iterable[Server]) -> None:
        """Apply a member event to a list."""
        await trio.sleep(max(0.0, self._stalled_until - trio.current_time()))
        for server in map(Server.without_suffix, servers) if list_name == WEBHOOK else servers:
            if kind == JOIN:
                self._lists[list_name][server] = self._process_count
            elif kind in DEPARTURES:
                self._lists[list_name].pop(server, None)

    def read(self) -> tuple[ServerList, ...]:
        """Return the lists, or none while the handlers are stalled or must wait for the disk."""
        if trio.current_time() <= self._stalled_until or self.machine.disk.is_hung:
            return ()
        return tuple(
            ServerList(
                name,
                servers=frozenset(servers),
                inherited=frozenset(one for one, process in servers.items() if process < self._process_count),
                tag=self._tag if name in (TAGGED_SCRIPT, TAGGED_WEBHOOK) else None,
                is_script=name in (SCRIPTS, TAGGED_SCRIPT),
                has_small_queue=self._queue_size is not None and name != SCRIPTS,
            )
            for name, servers in self._lists.items()
        )


@contextmanager
def intercept_handlers(by_machine: Mapping[str, ServerLists]) -> Iterator[None]:
    """Pass every script run and webhook request to the lists of its machine, instead of the operating system."""

    async def handle(list_name: str, kind: str, servers: Iterable[Server]) -> None:
        host = current_host()
        assert isinstance(host, VirtualHost)
        await by_machine[host.name].handle(list_name, kind, servers)

    async def run_program(
        command: Sequence[str], _timeout_s: float, _read: object, lines: bytes, variables: Mapping[str, str], *_: object
    ) -> int:
        servers = [Server(*line.split("\t")[:2]) for line in lines.decode().splitlines()]
        await handle(command[-1], variables["SERF_EVENT"], servers)
        return 0

    async def post(spec: HandlerSpec, _id: str, body: bytes) -> str:
        event = json.loads(body)
        servers = [Server(one["name"], host_of(one["address"])) for one in event["data"]["members"]]
        await handle(spec.url.removeprefix(RECEIVER_URL), event["type"], servers)
        return "HTTP 204"

    with patch.object(script, "run_program", run_program), patch.object(webhook_courier, "post", post):
        yield
