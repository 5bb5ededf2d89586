"""A plan is all the data needed to reproduce a run. The same plan always gives the same run."""

from typing import Literal

import msgspec

from shoal.simulations.faults import AnyFault

Beginning = Literal["joined", "settled", "alone"]
"""The initial state: nodes that joined one by one, nodes that start from a shared view, or no cluster at all."""


class Planned(msgspec.Struct, frozen=True):
    """A fault and its time, in virtual seconds after setup."""

    at: float
    fault: AnyFault


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """The description of one run. Fields that the scenario does not set keep their defaults."""

    scenario: str
    seed: int
    nodes: int
    """The initial number of nodes."""
    profile: Literal["lan", "wan", "local"] = "lan"
    settings: dict[str, float | int | bool] = {}
    """Settings that differ from the profile's."""
    options: dict[str, str] = {}
    """The options that were passed to the scenario."""
    beginning: Beginning = "joined"
    encode: bool = False
    """Whether messages travel as sealed bytes."""
    typical_s: float = 0.0008
    """Typical one-way delay."""
    longest_s: float = 0.02
    """The maximum delay. One packet in a hundred takes between three times the typical delay and this."""
    drift: float = 0.0
    """Each node's clock runs at a rate within 1 plus or minus this."""
    uptime_s: float = 0.0
    """Each initial host has been up for a random time of at most this, which its monotonic clock shows."""
    faults: tuple[Planned, ...] = ()
    lasts_s: float = 60.0
    """The time until faults are cleared. It is extended to the end of the last fault if necessary."""

    @property
    def troubled_s(self) -> float:
        """When the last fault ends, in seconds after setup."""
        return max([self.lasts_s, *(planned.at + planned.fault.lasts_s for planned in self.faults)])


def encode_plan(plan: Plan) -> bytes:
    """Return a plan as JSON."""
    return msgspec.json.format(msgspec.json.encode(plan))


def decode_plan(text: bytes) -> Plan:
    """Read a plan.

    Raises:
        msgspec.ValidationError: not a plan.
    """
    return msgspec.json.decode(text, type=Plan)
