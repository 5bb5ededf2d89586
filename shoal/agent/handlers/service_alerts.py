"""Decides which services the Alertmanager format reports: those that `shoal status` keeps finding down.

Nothing is stored. After a restart, an outage is found again before its alert expires in Alertmanager.
"""

import time
from dataclasses import dataclass
from math import inf
from typing import Final

import trio

from shoal.api.facade import Facade
from shoal.api.facade.status.services import ServiceKey
from shoal.node.config.handlers import HandlerSpec
from shoal.node.runtime.scheduler import Steps

SCAN_S: Final = 10.0
"""The shortest time between two scans of the catalog."""
PENDING_S: Final = 60.0
"""How long a service must be down, so that a restart raises no alert. The Prometheus rule waits as long."""


@dataclass(slots=True)
class Outage:
    """A service that is or was down in one datacenter."""

    due_at: float
    """When it may fire, on Trio's clock. The other times are Unix seconds."""
    started_at: float
    resolved_at: float | None = None


class ServiceOutages:
    """Follows the services in the datacenters that a handler's tags select."""

    def __init__(self, spec: HandlerSpec, facade: Facade) -> None:
        self.reported: dict[ServiceKey, Outage] = {}
        """At most `queue_size`. The courier removes an outage once it has delivered the resolution."""
        self._down: dict[ServiceKey, Outage] = {}
        self._spec = spec
        self._facade = facade
        self._scanned_at = -inf

    def scan(self) -> Steps[list[ServiceKey]]:
        """Return the outages to send. One in doubt is not repeated, because other agents may have resolved it."""
        now = trio.current_time()
        if now >= self._scanned_at + SCAN_S:
            yield from self._update(now)
        return [key for key in self.reported if self._facade.catalog_metrics.can_judge(key.datacenter)]

    def _selects(self, datacenter: str) -> bool:
        """Return whether the handler's tags match a datacenter, given in lowercase. It has no tag but `dc`."""
        return all(key == "dc" and value.lower() == datacenter for key, value in self._spec.tags)

    def _update(self, now: float) -> Steps[None]:
        """Compare the outages with the catalog. A datacenter in doubt neither raises nor resolves any."""
        self._scanned_at = now
        judge = self._facade.catalog_metrics
        health = yield from judge.read_health(self._selects)

        down = {}
        for key, tally in health.tallies.items():
            if tally.state == "down" and judge.can_judge(key.datacenter):
                down[key] = self._down.get(key) or Outage(now + PENDING_S, time.time())
                has_capacity = key in self.reported or len(self.reported) < self._spec.queue_size
                if now >= down[key].due_at and has_capacity:
                    self.reported[key] = down[key]
            yield
        self._down = down

        for key, outage in self.reported.items():
            if key not in down and judge.can_judge(key.datacenter):
                outage.resolved_at = outage.resolved_at or time.time()
            yield
