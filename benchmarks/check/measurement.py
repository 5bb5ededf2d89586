"""Measure the cost of each kernel, in a form that is portable across machines.

Instructions and CPU time are divided by those of a reference kernel in the same run. Function calls do not depend on
the hardware, so they are plain counts.
"""

import sys
from collections.abc import Sequence
from enum import Enum
from statistics import median

from shoal.benchmarks.check.call_counter import CallCounter
from shoal.benchmarks.micro.instruction import CALLS_MAX, TINY_CALLS, count_instructions
from shoal.benchmarks.micro.kernel import Kernel, make_calls, time_calls
from shoal.benchmarks.micro.kernel_list import KERNELS, REFERENCE
from shoal.benchmarks.progress import Progress

ROUNDS = 41
"""Timing rounds per kernel. The reference is timed just before each."""
TINY_ROUNDS = 3
TINY_LABELS = ("codec: packet of a ping and six records, decode", "engine: a ping")

Ratios = dict[str, float]
"""Costs by label, as ratios or counts depending on the unit. The reference kernel is omitted."""


class Unit(Enum):
    """The quantity that a ratio compares."""

    INSTRUCTIONS = "instructions"
    """Preferred, because instruction counts are unaffected by other load on the machine."""
    CALLS = "calls"
    """Function calls, the fallback without valgrind. They are also unaffected by load, but miss the work done in C."""
    CPU = "cpu"
    """Thread CPU time. It varies with the load and the hardware, so it is compared only with `--by cpu`."""
    START = "start_counts"
    """Function calls and loaded modules of `shoal up`. The key `start` of older baselines has times, and is ignored."""
    MEMORY = "memory_counts"
    """Allocated blocks and loaded modules of a host from the production guide."""


KERNEL_UNITS = (Unit.INSTRUCTIONS, Unit.CALLS, Unit.CPU)
"""The units that apply to kernels."""


def choose_kernels(*, tiny: bool) -> list[Kernel]:
    """Return all kernels except the reference, or only a few for a smoke test."""
    return [kernel for kernel in KERNELS if kernel is not REFERENCE and (not tiny or kernel.label in TINY_LABELS)]


def measure_ratios(unit: Unit, kernels: Sequence[Kernel], *, tiny: bool) -> Ratios:
    """Measure kernels in one run, along with the reference if the unit needs it.

    Raises:
        CountFailed: instructions cannot be counted here.
    """
    progress = Progress("check")
    if unit is Unit.INSTRUCTIONS:
        progress.report(f"instructions of {len(kernels)} kernels, up to a minute")
        counts = count_instructions([REFERENCE, *kernels], TINY_CALLS if tiny else CALLS_MAX)
        return {kernel.label: counts[kernel.label] / counts[REFERENCE.label] for kernel in kernels}
    if unit is Unit.CALLS:
        progress.report(f"function calls of {len(kernels)} kernels")
        return {kernel.label: _count_calls(kernel) for kernel in kernels}
    progress.report(f"CPU time of {len(kernels)} kernels")
    return _time_ratios(kernels, TINY_ROUNDS if tiny else ROUNDS)


def _count_calls(kernel: Kernel) -> float:
    """Return the mean number of function calls in one run of a kernel, after a warm-up."""
    calls = kernel.prepare()
    make_calls(calls(2 * kernel.count))
    batch = calls(kernel.count)
    counter = CallCounter()
    previous = sys.getprofile()
    sys.setprofile(counter.on_event)
    try:
        make_calls(batch)
    finally:
        sys.setprofile(previous)
    return counter.calls / kernel.count


def _time_ratios(kernels: Sequence[Kernel], rounds: int) -> Ratios:
    """Return the median of several rounds, interleaved so that background load affects all kernels equally."""
    reference = REFERENCE.prepare()(REFERENCE.count)
    make_calls(reference)
    ratios: Ratios = {}
    for kernel in kernels:
        calls = kernel.prepare()
        make_calls(calls(2 * kernel.count))
        samples = []
        for _ in range(rounds):
            fresh = calls(kernel.count)
            reference_us = time_calls(reference)
            samples.append(time_calls(fresh) / reference_us)
        ratios[kernel.label] = median(samples)
    return ratios
