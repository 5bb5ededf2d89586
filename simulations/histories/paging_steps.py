"""The steps with which an operator says what should page: expectations and maintenance."""

from collections.abc import Awaitable, Callable
from http import HTTPStatus

from shoal.simulations.histories.expectations import ANYWHERE, NEVER, Expectation, Where
from shoal.simulations.histories.history import Operation, Step
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.oracle import Oracle
from shoal.simulations.histories.truth import Member, State
from shoal.simulations.operations.machine import Machine

EXPECTATIONS = "/v1/cluster/expectations"
MAINTENANCE = "/v1/cluster/maintenance"


class Paging:
    """Performs those steps on simulated machines. `change` sends a method, a target and a body to a member."""

    def __init__(
        self,
        ledger: Ledger,
        oracle: Oracle,
        machine: Callable[[str], Machine],
        change: Callable[[Member, str, str, object], Awaitable[bool]],
        *,
        has_wrong_clocks: bool,
    ) -> None:
        self._ledger = ledger
        self._oracle = oracle
        self._machine = machine
        self._change = change
        self._has_wrong_clocks = has_wrong_clocks

    async def declare(self, member: Member, step: Step) -> None:
        """Set or clear an expectation through a node, if that is running."""
        if member.state is not State.RUNNING:
            return
        expectations = self._ledger.expectations
        expectation = _expectation_of(step, member)
        if expectation is None:
            method = "DELETE"
            body = None
            # A node cannot clear an expectation that it does not have.
            must_accept = None not in expectations.settings_at(member).get(step.service, [None])
        else:
            method = "PUT"
            body = {"where": expectation.where.value}
            must_accept = True
        target = f"{EXPECTATIONS}/{step.service}"
        reply = await self._machine(member.name).http(target, method, body)
        if reply.status == HTTPStatus.OK:
            expectations.on_write(member, step.service, expectation, has_wrong_clocks=self._has_wrong_clocks)
        elif must_accept:
            text = f"{method} {target} returns {reply.status}: {reply.body.decode()}"
            self._oracle.report(member, [("changes/rejected", text)])

    async def set_maintenance(self, member: Member, *, is_enabled: bool) -> None:
        """Start or end the maintenance of a node, if that is running."""
        if member.state is not State.RUNNING or member.is_in_maintenance == is_enabled:
            return
        # The truth changes first, because a watcher may be faster than the response.
        self._ledger.on_maintenance(member, is_enabled=is_enabled)
        await self._change(member, "PUT", MAINTENANCE, {"enabled": is_enabled})


def _expectation_of(step: Step, member: Member) -> Expectation | None:
    return {
        Operation.EXPECT: Expectation(Where.DATACENTERS, (member.datacenter,)),
        Operation.EXPECT_ANYWHERE: ANYWHERE,
        Operation.EXPECT_NEVER: NEVER,
        Operation.CLEAR_EXPECTATION: None,
    }[step.operation]


async def read_expectations(machine: Machine) -> dict[str, Expectation]:
    """Return what `shoal expect` lists on a node that has a complete view."""
    listed = (await machine.http(EXPECTATIONS)).json()["expectations"]
    return {one["service"]: Expectation(Where(one["where"]), tuple(one["datacenters"])) for one in listed}
