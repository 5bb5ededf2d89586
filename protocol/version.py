"""Protocol version negotiation, for rolling upgrades."""

from collections.abc import Iterable
from typing import NamedTuple


class ProtocolRange(NamedTuple):
    """The protocol versions that a node advertises in its record and hello, each from 0 to 255."""

    lowest: int
    highest: int
    current: int
    """The version that it uses with members that support it."""


PROTOCOL = ProtocolRange(1, 1, 1)
"""The versions of this release. docs/protocol.md explains which changes need a new one."""


def common_version(ranges: Iterable[ProtocolRange]) -> int:
    """Return the version that all these nodes speak. Newer features stay off until every node has them."""
    return min((one.current for one in ranges), default=PROTOCOL.current)
