"""The size of a microbenchmark run, and functions for timing calls.

Times are the calling thread's CPU time unless a subject says otherwise. On a shared machine, that varies far less than
wall-clock time.
"""

import gc
from collections.abc import Callable
from dataclasses import dataclass
from time import thread_time

from shoal.benchmarks.figure import Figure, figure

EACH_COUNT = 16
"""Calls per sample when each call needs a fresh input."""


@dataclass(frozen=True, slots=True)
class Scale:
    """The size of a run."""

    repetitions: int
    """Samples per figure; the median is reported."""
    batch_s: float
    """The CPU seconds to spend on each sample."""
    datagram_batches: int
    """Batches of 64 datagrams per figure of the receive path."""
    sync_sizes: tuple[int, ...]
    flood_s: float
    idle_nodes: int
    idle_settle_s: float
    """The wait before a cluster counts as idle. Gossip must stop, and Trio's idle threads exit after 10 s."""
    idle_s: float
    up_nodes: tuple[int, ...]
    """Sizes of clusters that `shoal up` starts."""
    http_rounds: int
    """The number of rounds in which the two HTTP routes are loaded alternately."""
    http_s: float
    """Seconds of load per route and round."""

    @classmethod
    def full(cls) -> Scale:
        """Return the sizes used for published figures."""
        return cls(15, 0.02, 300, (1_000, 10_000), 60.0, 20, 15.0, 30.0, (20, 50), 5, 3.0)

    @classmethod
    def tiny(cls) -> Scale:
        """Return the sizes for a smoke test of a few seconds. Its figures are meaningless."""
        return cls(3, 0.0005, 4, (60, 120), 1.0, 3, 0.5, 2.5, (3,), 1, 0.4)


def time_call(name: str, call: Callable[[], object], scale: Scale, *, at_most: float | None = None) -> Figure:
    """Return the CPU time per call in microseconds. Each sample repeats the call for `batch_s`."""
    call()
    count = _calibrate(call, scale.batch_s)
    samples = []
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        for _ in range(scale.repetitions):
            samples.append(_time_batch(call, count) / count * 1e6)
    finally:
        if was_enabled:
            gc.enable()
    return figure(name, "us", samples, at_most=at_most)


def _calibrate(call: Callable[[], object], batch_s: float) -> int:
    count = 1
    while (taken := _time_batch(call, count)) < batch_s / 4:
        count *= 4
    return max(1, round(count * batch_s / taken))


def _time_batch(call: Callable[[], object], count: int) -> float:
    began = thread_time()
    for _ in range(count):
        call()
    return thread_time() - began


def time_each[T](name: str, make: Callable[[], T], call: Callable[[T], object], scale: Scale) -> Figure:
    """Return the CPU microseconds of a call that consumes an object from `make`, which is not timed."""
    call(make())
    samples = []
    for _ in range(scale.repetitions):
        fresh = [make() for _ in range(EACH_COUNT)]
        began = thread_time()
        for one in fresh:
            call(one)
        samples.append((thread_time() - began) / EACH_COUNT * 1e6)
    return figure(name, "us", samples)
