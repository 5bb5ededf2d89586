"""Chatty owners: many passing checks whose output changes all the time, as if it contained a timestamp."""

from collections.abc import Awaitable, Callable
from itertools import count

import trio

from shoal.simulations.histories.deploys import REGISTRATIONS, Write
from shoal.simulations.histories.truth import Member, State
from shoal.simulations.operations.machine import CHECK_TTL, SERVICE_PORT

CHATTY_SERVICE = "chatty"
CHECKS_PER_INSTANCE = 50
"""One heartbeat sets all checks of an instance, which saves most of the CPU time for requests."""
PERIOD_S = 10.0
"""How often each check has a new output. A node publishes it no more often than this."""

Send = Callable[[Member, str, str, object], Awaitable[object]]
"""Like `Write`, but it does not count as a change that the oracle waits for."""


class Chatter:
    """Runs a task for each chatty member, until `hush`. It skips the heartbeats while the node is down."""

    def __init__(self, write: Write, send: Send) -> None:
        self._write = write
        self._send = send
        self._scopes: dict[Member, trio.CancelScope] = {}

    async def start(self, member: Member, check_count: int, nursery: trio.Nursery) -> None:
        """Register the checks, and keep changing their output. A member that is chatty already stays as it is."""
        if member.state is not State.RUNNING or member in self._scopes:
            return
        ids = []
        for first in range(0, check_count, CHECKS_PER_INSTANCE):
            ids.append(f"{CHATTY_SERVICE}-{first}")
            checks = [{"ttl": CHECK_TTL, "status": "passing"}] * min(CHECKS_PER_INSTANCE, check_count - first)
            body = {"name": CHATTY_SERVICE, "id": ids[-1], "port": SERVICE_PORT, "checks": checks}
            await self._write(member, "PUT", REGISTRATIONS, body)
        member.chatty_check_count = check_count
        self._scopes[member] = trio.CancelScope()
        nursery.start_soon(self._chat, member, ids, self._scopes[member])

    async def hush(self, member: Member) -> None:
        """Stop changing the output. The checks stay registered."""
        if member in self._scopes:
            self._scopes.pop(member).cancel()

    async def _chat(self, member: Member, ids: list[str], scope: trio.CancelScope) -> None:
        with scope:
            for number in count():
                await trio.sleep(PERIOD_S / len(ids))
                if member.state is State.RUNNING:
                    target = f"/v1/cluster/heartbeats/{ids[number % len(ids)]}"
                    await self._send(member, "PUT", target, {"status": "passing", "output": f"OK, run {number}"})
