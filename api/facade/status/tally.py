"""The instances of one service in one datacenter, and the verdict that follows from them."""

from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from shoal.api.facade.service_health import HealthFilter
from shoal.protocol.catalog.loss import Loss

ServiceState = Literal["passing", "degraded", "down", "unknown", "maintenance"]
STATES_BEST_FIRST = ("maintenance", "passing", "degraded", "unknown", "down")


class ServiceKey(NamedTuple):
    """A service in one datacenter. Both names are in lowercase, because lookups ignore case."""

    service: str
    datacenter: str


@dataclass(slots=True)
class Tally:
    """Instances in maintenance count only toward `in_maintenance`. A lost service has one critical instance."""

    health: HealthFilter = HealthFilter.USABLE
    """Which instances clients can use."""
    passing: int = 0
    warning: int = 0
    critical: int = 0
    in_maintenance: int = 0
    standby: int = 0
    """The critical instances that only lack a role at the moment. Only a service with required tags has any."""
    failing_on: set[str] = field(default_factory=set)
    """The live nodes on which an instance's own checks are not passing, other than on standby."""
    has_failing_node: bool = False
    """Whether an instance is on a node that has failed, or has a failing check."""
    is_in_doubt: bool = False
    """Whether the service may have a usable instance that this node cannot reach."""
    missing_tags: tuple[str, ...] | None = None
    """The required tags that no usable instance has, or None if the service requires none."""
    loss: Loss | None = None

    @property
    def total(self) -> int:
        """The number of instances outside maintenance."""
        return self.passing + self.warning + self.critical

    @property
    def usable(self) -> int:
        """The number of instances that get traffic."""
        return self.passing if self.health is HealthFilter.PASSING else self.passing + self.warning

    @property
    def state(self) -> ServiceState:
        """The verdict."""
        total = self.total
        if not total:
            return "maintenance"
        if not self.usable or self.missing_tags:
            return "unknown" if self.is_in_doubt else "down"
        return "passing" if self.passing + self.standby == total else "degraded"
