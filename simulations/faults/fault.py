"""The base class of faults. Faults are plain data, so that plans can be stored and shrunk.

A fault that does not apply, such as crashing a stopped process, does nothing. Shrunk plans may contain such faults.
"""

from typing import ClassVar

import msgspec

from shoal.simulations.world import World


class Fault(msgspec.Struct, frozen=True, tag=True):
    """An action on the world, which may have a duration. Nodes are identified by index."""

    can_cause_false_positives: ClassVar[bool] = True
    """Whether the affected nodes may raise or attract false suspicions while the fault lasts."""

    def apply(self, world: World) -> None:
        """Apply the fault now, and schedule its end."""
        raise NotImplementedError

    def text(self) -> str:
        """Return a short description for the timeline."""
        raise NotImplementedError

    @property
    def lasts_s(self) -> float:
        """The duration in virtual seconds, or 0 if the fault is instantaneous."""
        return 0.0

    @property
    def concerns(self) -> tuple[int, ...]:
        """The affected nodes."""
        return ()


def names(indexes: tuple[int, ...]) -> str:
    """Format nodes for the timeline: "n1, n2", or a count if there are more than four."""
    if len(indexes) > 4:
        return f"{len(indexes)} nodes"
    return ", ".join(f"n{index}" for index in indexes)
