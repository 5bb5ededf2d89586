"""Picks a scenario's environment from the seed: profile, latency, clock drift and initial state."""

from collections.abc import Sequence
from math import isfinite
from typing import Literal

from shoal.protocol.error import InvalidRequest
from shoal.simulations.faults import LimitDatagrams, Pause, Stutter
from shoal.simulations.scenario import Draft

ProfileName = Literal["lan", "wan", "local"]

INTERVALS: dict[ProfileName, float] = {"lan": 1.0, "wan": 5.0, "local": 1.0}
"""Probe intervals in seconds. Plans use them as the unit of duration."""
DRIFTS = (0.0, 0.00002, 0.0002)
"""A clock without NTP drifts by up to 20 ppm, and a bad one by ten times that."""
GRACE_OPTION = {"grace": "the restart grace period: default or 0 (chosen at random)"}
PATH_OPTION = {"path": "ok (the default), small_mtu for one member's links, or tcp_only between two members"}
SMALL_MTU_PAYLOAD = 1_232
"""The largest UDP payload on an IPv6 link with the minimum MTU of 1,280 bytes."""
BAD_DAY_NODES_MIN = 5
"""A smaller cluster has too few undisturbed members left to confirm an accusation."""


def settle(draft: Draft, least: int = 2) -> float:
    """Pick an environment, usually a single data center, and return the probe interval in seconds.

    Raises:
        InvalidRequest: fewer nodes than the scenario needs.
    """
    need(draft, least)
    profiles: tuple[ProfileName, ...] = ("lan", "lan", "lan", "lan", "lan", "lan", "local", "wan")
    return settle_in(draft, draft.rng.choice(profiles))


def settle_in(draft: Draft, profile: ProfileName) -> float:
    """Pick an environment that suits a profile, and return the probe interval in seconds."""
    rng = draft.rng
    draft.profile = profile
    if profile == "wan":
        draft.typical_s, draft.longest_s = draft.between(0.01, 0.05), draft.between(0.15, 0.4)
    elif profile == "local":
        draft.typical_s, draft.longest_s = 0.0001, draft.between(0.001, 0.02)
    else:
        draft.typical_s, draft.longest_s = draft.between(0.0003, 0.002), draft.between(0.006, 0.05)
    draft.drift = rng.choice(DRIFTS)
    draft.beginning = "settled" if rng.random() < 0.5 else "joined"
    return INTERVALS[profile]


def choose_grace(draft: Draft) -> None:
    """Pick the restart grace period: the profile's default, or zero."""
    choices = ("default", "0")
    if draft.choice("grace", draft.rng.choice(choices), choices) == "0":
        draft.settings["restart_grace_s"] = 0.0


def choose_bad_day(draft: Draft, at: float, victims: Sequence[int]) -> float:
    """Disturb half of the runs before their hosts die, and return how much later than `at` they then have to die.

    One victim pauses for long enough to be suspected, and has time to refute. One survivor has five short stalls.
    """
    if draft.nodes < BAD_DAY_NODES_MIN or draft.rng.random() < 0.5:
        return 0.0
    interval_s = INTERVALS[draft.profile]
    draft.at(at, Pause(victims[0], 2.2 * interval_s))
    draft.at(at, Stutter(draft.one(*victims), 0.4 * interval_s, 0.5 * interval_s, 4.0 * interval_s))
    return 5.0 * interval_s


def choose_path(draft: Draft, one: int, other: int) -> None:
    """Apply the `path` option for the whole run: limit all links of `other`, or block UDP between the two nodes."""
    path = draft.choice("path", "ok", ("ok", "small_mtu", "tcp_only"))
    if path == "small_mtu":
        draft.at(0.0, LimitDatagrams(draft.lasts_s, (other,), (), SMALL_MTU_PAYLOAD))
    elif path == "tcp_only":
        draft.at(0.0, LimitDatagrams(draft.lasts_s, (one,), (other,), 0))


def need(draft: Draft, least: int) -> None:
    """Check that there are enough nodes.

    Raises:
        InvalidRequest: too few nodes.
    """
    if draft.nodes < least:
        raise InvalidRequest(f"{draft.scenario} needs at least {least} nodes, not {draft.nodes}")


def positive(draft: Draft, name: str, drawn: float) -> float:
    """Return a duration option, or `drawn` if it is not set.

    Raises:
        InvalidRequest: not a number above 0.
    """
    number = draft.option(name, drawn)
    if not isfinite(number) or number <= 0:
        raise InvalidRequest(f"{name} must be a number above 0, not {draft.options[name]!r}")
    return number


def share(draft: Draft, name: str, drawn: float) -> float:
    """Return a fraction option, or `drawn` if it is not set.

    Raises:
        InvalidRequest: not a number above 0 and at most 1.
    """
    number = positive(draft, name, drawn)
    if number > 1:
        raise InvalidRequest(f"{name} must be a fraction of at most 1, not {draft.options[name]!r}")
    return number
