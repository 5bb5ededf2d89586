"""Services and checks with the extra fields that catalog responses include."""

from dataclasses import dataclass, replace

import msgspec

from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external_definition import ExternalDefinition
from shoal.protocol.catalog.service import Service


class Indexed[T](msgspec.Struct, frozen=True):
    """A value with the indexes of its creation and its last change."""

    value: T
    create_index: int
    modify_index: int


@dataclass(frozen=True, slots=True)
class ListedCheck:
    """A check with its node and service. The indexes are 0 in an agent's list of its own checks."""

    check: Check
    node: str
    """The node's display name."""
    service: Service | None = None
    """None for a node check, or if the service is not registered."""
    create_index: int = 0
    modify_index: int = 0

    @property
    def service_name(self) -> str:
        """The name of its service, or an empty string."""
        return "" if self.service is None else self.service.name

    def redacted(self) -> ListedCheck:
        """Return the check without its output and definition, either of which can contain credentials."""
        external = self.check.external
        bare = None if external is None else ExternalDefinition(external.type_name, "{}")
        return replace(self, check=replace(self.check, output="", external=bare))
