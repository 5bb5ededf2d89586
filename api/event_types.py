"""The JSON types of service and check events. They are outside the facade so that a client imports no node."""

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict

from shoal.protocol.catalog.check import CheckStatus


class ServiceFields(TypedDict):
    """A service instance that changed."""

    node: str
    service: str
    service_id: str
    address: str
    """Empty if the instance uses the address of its node."""
    port: int
    tags: Sequence[str]
    meta: Mapping[str, str]
    datacenter: NotRequired[str]
    """Present for an external node, whose name is unique only in its datacenter."""


class CheckFields(TypedDict):
    """A check whose status changed."""

    node: str
    service: str
    """Empty for a node check, as is `service_id`."""
    service_id: str
    check: str
    check_id: str
    previous: CheckStatus | None
    """Null if the check is new."""
    status: CheckStatus | None
    """Null if the check was removed."""
    output: str
    datacenter: NotRequired[str]
    """Present for an external node, whose name is unique only in its datacenter."""
