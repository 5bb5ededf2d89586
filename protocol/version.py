"""Protocol versions: those of this code, and the one that a cluster has in common while it is upgraded."""

from collections.abc import Iterable
from typing import NamedTuple


class ProtocolRange(NamedTuple):
    """The versions of one node, as its record and its hello show them; each 0 to 255."""

    lowest: int
    highest: int
    current: int
    """The one that it uses with members that have it, too."""


PROTOCOL = ProtocolRange(1, 1, 1)
"""This code's. docs/protocol.md says what needs a new one."""


def common_version(ranges: Iterable[ProtocolRange]) -> int:
    """Return the version that all of these nodes use: what needs a later one is off until each has it."""
    return min((one.current for one in ranges), default=PROTOCOL.current)
