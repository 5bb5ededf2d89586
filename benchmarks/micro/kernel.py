"""A kernel: a small piece of the node's work that is repeated exactly, for counting instructions or CPU time.

All inputs are generated from a seed, so every process executes the same instructions.
"""

import gc
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from time import thread_time

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import Author, make_authors, make_keyring
from shoal.benchmarks.micro.scale import Scale
from shoal.protocol.swim.keys.keyring import Keyring

SEED = 20_260

Call = Callable[[], object]
Calls = Callable[[int], list[Call]]
"""Builds the given number of calls, to be made once each and in order. Building them is not measured."""


@dataclass(frozen=True, slots=True)
class Kernel:
    """A workload and its setup."""

    name: str
    subject: str
    """The subject of `micro` that it belongs to."""
    prepare: Callable[[], Calls]
    """Builds the inputs. Its cost is not measured."""
    count: int = 64
    """Calls per measured batch, which should take about a millisecond."""

    @property
    def label(self) -> str:
        """The subject and name, used as the key in a baseline."""
        return f"{self.subject}: {self.name}"


def again(call: Call) -> Calls:
    """Repeat one call that changes nothing."""
    return lambda count: [call] * count


def each[T](make: Callable[[], T], call: Callable[[T], object]) -> Calls:
    """Pass a fresh input to each call."""
    return lambda count: [partial(call, make()) for _ in range(count)]


def seeded_authors(count: int) -> tuple[Keyring, list[Author]]:
    """Create a cluster and its members deterministically."""
    entropy = Random(SEED).randbytes
    keyring = make_keyring(entropy)
    return keyring, make_authors(keyring, count, entropy)


def make_calls(calls: list[Call]) -> None:
    """Make the calls in order, with the garbage collector disabled."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        for call in calls:
            call()
    finally:
        if was_enabled:
            gc.enable()


def time_calls(calls: list[Call]) -> float:
    """Return the CPU microseconds of one call."""
    began = thread_time()
    make_calls(calls)
    return (thread_time() - began) / len(calls) * 1e6


def time_kernel(kernel: Kernel, scale: Scale) -> Figure:
    """Return the CPU time of one call in microseconds."""
    calls = kernel.prepare()
    make_calls(calls(kernel.count))
    return figure(kernel.name, "us", [time_calls(calls(kernel.count)) for _ in range(scale.repetitions)])
