"""Estimates the round-trip time between two members."""

from typing import Literal

from shoal.api.facade.members import MemberView
from shoal.protocol.swim.facts.vivaldi import ORIGIN

Source = Literal["measured", "coordinates", "via_agent"]


def estimate_round_trip(one: MemberView, other: MemberView) -> tuple[float, Source] | None:
    """Return the best available estimate in seconds and its source, or None if there is no data yet.

    Members on one network publish no coordinates. The sum of this node's round trips to both then serves as an
    approximate upper bound.
    """
    if one.id == other.id:
        return 0.0, "measured"
    measured = other.rtt_s if one.is_local else one.rtt_s if other.is_local else None
    if measured is not None:
        return measured, "measured"
    if one.coordinate is not None or other.coordinate is not None:
        return (one.coordinate or ORIGIN).distance_s(other.coordinate or ORIGIN), "coordinates"
    if one.rtt_s is not None and other.rtt_s is not None:
        return one.rtt_s + other.rtt_s, "via_agent"
    return None
