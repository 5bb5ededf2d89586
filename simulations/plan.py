"""A plan: all that a run needs to be repeated, as data. The same plan gives the same run."""

from typing import Literal

import msgspec

from shoal.simulations.faults import AnyFault

Beginning = Literal["joined", "settled", "alone"]
"""How a run begins: nodes that joined one by one, nodes that know each other from a shared view, or none at all."""


class Planned(msgspec.Struct, frozen=True):
    """A fault and its moment, virtual seconds after the beginning is over."""

    at: float
    fault: AnyFault


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """One run. What is left out was not drawn."""

    scenario: str
    seed: int
    nodes: int
    """With which the run begins."""
    profile: Literal["lan", "wan", "local"] = "lan"
    settings: dict[str, float | int | bool] = {}
    """Settings that differ from the profile's."""
    options: dict[str, str] = {}
    """What was asked of the scenario beside its seed."""
    beginning: Beginning = "joined"
    encode: bool = False
    """Whether messages travel as sealed bytes."""
    typical_s: float = 0.0008
    """Typical one-way delay."""
    longest_s: float = 0.02
    """One in a hundred is between three times the typical delay and this."""
    drift: float = 0.0
    """Each node's clock runs at a rate within 1 plus or minus this."""
    faults: tuple[Planned, ...] = ()
    lasts_s: float = 60.0
    """Until the faults are undone and calm begins; at least until the last fault is over."""

    @property
    def troubled_s(self) -> float:
        """When the last fault is over, seconds after the beginning."""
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
