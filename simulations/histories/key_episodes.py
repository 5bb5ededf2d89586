"""Histories in which a young cluster loses power, and its key is rotated in the first minute after the start.

The members' ages decide who gets a new key, and which of two rotations wins. The rotations of `episodes` come late in a
busy history, when every age has long been stored. Here, nothing happens between the joins and the power cut.
"""

from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.episodes import NEWCOMER_S
from shoal.simulations.histories.history import History, Operation, Step

UPTIME_S = (NEWCOMER_S, 300)
"""Nobody is a newcomer any more, and nobody is a long-lived peer yet."""
PAIR_UPTIME_S = (1, 20)
"""Two hosts that are still newcomers to each other lose contact if they end up with different keys."""
BEFORE_ROTATION_S = (3, 20)
"""The missing members are still awaited, or are shown as failed."""
SPREAD_S = (bounds.SPREAD + 1, bounds.SPREAD + 4)
RECOVERY_S = (bounds.RECOVERY + 1, bounds.RECOVERY + 15)


def key_history(index: int, rng: Random) -> History:
    """Return a history with rival rotations for an even index, and with a rotation that a member misses otherwise."""
    episode, sizes = (_missed_rotation, (3, 3, 4)) if index % 2 else (_rival_rotations, (2, 2, 3, 4))
    names = [f"n{number + 1}" for number in range(rng.choice(sizes))]
    uptime_s = PAIR_UPTIME_S if len(names) == 2 else UPTIME_S
    power_cut = [_wait(rng, uptime_s), _step(rng.choice((Operation.CRASH, Operation.LOSE)), *names)]
    rotations = [*episode(rng.sample(names, len(names)), rng), _wait(rng, RECOVERY_S)]
    # The new host has the key file of the last rotation.
    steps = (*power_cut, *rotations, _step(Operation.ADD), _wait(rng, RECOVERY_S))
    return History("lan", len(names), steps, is_seeded=rng.choice((False, True)))


def _rival_rotations(names: list[str], rng: Random) -> list[Step]:
    """One host boots with its cable out. It rotates the key, and so does another host."""
    return [
        _step(Operation.SPLIT, names[0]),
        _step(Operation.START, *names),
        _wait(rng, BEFORE_ROTATION_S),
        *(_step(Operation.ROTATE_KEY, issuer) for issuer in rng.sample(names[:2], 2)),
        _step(Operation.HEAL),
    ]


def _missed_rotation(names: list[str], rng: Random) -> list[Step]:
    """One host returns only after the issuer has stopped, so it must get the key from a third."""
    issuer, late, *others = names
    return [
        _step(Operation.START, issuer, *others),
        _wait(rng, BEFORE_ROTATION_S),
        _step(Operation.ROTATE_KEY, issuer),
        _wait(rng, SPREAD_S),
        _step(Operation.STOP, issuer),
        _step(Operation.START, late),
        _wait(rng, RECOVERY_S),
        _step(Operation.START, issuer),
    ]


def _step(operation: Operation, *names: str) -> Step:
    return Step(operation, tuple(sorted(names)))


def _wait(rng: Random, range_s: tuple[float, float]) -> Step:
    return Step(Operation.WAIT, seconds=round(rng.uniform(*range_s), 1))
