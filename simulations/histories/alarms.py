"""What would page an operator: the critical findings in status, and the service verdicts in the metrics."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

from shoal.simulations.operations.front_ends import HttpReply

_VERDICT = re.compile(r'^shoal_service_down\{datacenter="([^"]*)",service="([^"]*)"\} (\S+)$', re.MULTILINE)

ANY_DATACENTER = ""
"""In place of a datacenter, the whole cluster. A service that is expected anywhere pages there."""


class Service(NamedTuple):
    """A service in one datacenter. Each datacenter pages separately."""

    name: str
    datacenter: str

    def __str__(self) -> str:
        return f"{self.name} in {self.datacenter or 'the whole cluster'}"


Verdicts = Mapping[Service, bool]
"""Whether a node exports each service as down. It is empty if the node is no exporter."""


class Scrapable(Protocol):
    """A machine with a running node."""

    async def http(self, target: str) -> HttpReply: ...


async def read_verdicts(machine: Scrapable) -> Verdicts:
    """Scrape a node for `shoal_service_down`, the gauge on which the alert `ShoalServiceDown` fires."""
    text = (await machine.http("/metrics")).body.decode()
    return {Service(name, datacenter): float(value) > 0 for datacenter, name, value in _VERDICT.findall(text)}


async def read_paged(machine: Scrapable, status: Any) -> set[Service]:
    """Return the services that a node's status report, which has just arrived, is critical for.

    A critical finding about a host also names the services that are merely degraded, or whose state is unknown. The
    list of services has the state of each one.
    """
    critical = [finding for finding in status["findings"] if finding["severity"] == "critical"]
    named = {name for finding in critical for name in finding["services"]}
    if status["verdict"] != "critical" or not named:
        return set()
    problems = (await machine.http("/v1/cluster/services")).json().get("problems", ())
    down = [Service(problem["name"], problem["datacenter"]) for problem in problems if problem["state"] == "down"]
    return {service for service in down if service.name in named}
