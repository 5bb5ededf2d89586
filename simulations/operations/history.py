"""A history: a cluster and the operations on it, as one line of text.

    lan 3; stop n2 n3; wait 90; restart n1

The first part gives the profile and the initial number of nodes. With `seeded` after them, every start has all other
machines as seeds, as with a fixed `--join`. Otherwise a node gets seeds only if it needs them to find its cluster.

A step acts on all its machines at once. It skips those that it does not apply to, so any part of a history is valid.
"""

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Self

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.settings import Settings

PROFILES = {"lan": Settings.lan(), "wan": Settings.wan(), "local": Settings.local()}
NODES_MAX = 8
WAIT_MAX_S = 86_400
SETTLE_INTERVALS = 20
"""Probe intervals after the last operation by which all doubt must have ended: 20 s in the lan profile."""
REAP_INTERVALS = 60
"""`--reap-after` in probe intervals. It is short, so that waiting past it is cheap."""


class Operation(StrEnum):
    """What a step does. docs/simulations.md describes each."""

    ADD = "add"
    START = "start"
    STOP = "stop"
    RESTART = "restart"
    CRASH = "crash"
    REBOOT = "reboot"
    RENUMBER = "renumber"
    REBUILD = "rebuild"
    LEAVE = "leave"
    SCALE_DOWN = "scale-down"
    LOSE = "lose"
    FORCE_LEAVE = "force-leave"
    PAUSE = "pause"
    RESUME = "resume"
    CUT = "cut"
    SPLIT = "split"
    BLOCK_TCP = "block-tcp"
    BLOCK_UDP = "block-udp"
    HEAL = "heal"
    COLD_START = "cold-start"
    WAIT = "wait"


NAMELESS = (Operation.ADD, Operation.COLD_START, Operation.WAIT)


@dataclass(frozen=True, slots=True)
class Step:
    """An operation on some machines, or a wait."""

    operation: Operation
    names: tuple[str, ...] = ()
    seconds: float = 0.0

    def __str__(self) -> str:
        return f"wait {self.seconds:g}" if self.operation is Operation.WAIT else " ".join((self.operation, *self.names))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read a step. Raises `InvalidRequest` if it is malformed."""
        word, *names = text.split()
        try:
            operation = Operation(word)
        except ValueError:
            raise InvalidRequest(f"unknown operation {word!r}: use one of {', '.join(Operation)}") from None
        if operation is Operation.WAIT:
            if not re.fullmatch(r"\d+(\.\d+)?", " ".join(names)) or float(names[0]) > WAIT_MAX_S:
                raise InvalidRequest(f"wait takes up to {WAIT_MAX_S} seconds, as in `wait 2.5`")
            return cls(operation, seconds=float(names[0]))
        if operation in NAMELESS and names:
            raise InvalidRequest(f"{operation} takes no machines")
        lacks_names = not names and operation not in (*NAMELESS, Operation.HEAL)
        if lacks_names or not all(re.fullmatch(f"n[1-{NODES_MAX}]", name) for name in names):
            raise InvalidRequest(f"{operation} takes machines from n1 to n{NODES_MAX}, as in `{operation} n1 n2`")
        if operation is Operation.CUT and not set(names[1:]) - {names[0]}:
            raise InvalidRequest("cut takes both ends of a link, as in `cut n1 n2`: use `split n1` to unplug a machine")
        return cls(operation, tuple(dict.fromkeys(names)))


@dataclass(frozen=True, slots=True)
class History:
    """Together with a seed for delays, keys and task order, it determines a run."""

    profile: str
    nodes: int
    steps: tuple[Step, ...] = ()
    is_seeded: bool = False

    @property
    def interval_s(self) -> float:
        """The profile's probe interval."""
        return PROFILES[self.profile].probe_interval_s

    @property
    def reap_after_s(self) -> float:
        return REAP_INTERVALS * self.interval_s

    def __str__(self) -> str:
        return "; ".join((f"{self.profile} {self.nodes}{' seeded' if self.is_seeded else ''}", *map(str, self.steps)))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read a history. Raises `InvalidRequest` if it is malformed."""
        head, *steps = text.split(";")
        found = re.fullmatch(rf"({'|'.join(PROFILES)}) +([1-{NODES_MAX}])( +seeded)?", head.strip())
        if found is None:
            raise InvalidRequest(f"a history begins with a profile and 1 to {NODES_MAX} nodes, as in `lan 3; crash n2`")
        return cls(found[1], int(found[2]), tuple(Step.parse(step) for step in steps if step.strip()), bool(found[3]))
