"""Measure each kernel relative to a reference kernel in the same run, so that results are portable across machines."""

from collections.abc import Sequence
from enum import Enum
from statistics import median

from shoal.benchmarks.micro.instruction import CALLS_MAX, TINY_CALLS, count_instructions
from shoal.benchmarks.micro.kernel import Kernel, make_calls, time_calls
from shoal.benchmarks.micro.kernel_list import KERNELS, REFERENCE
from shoal.benchmarks.progress import Progress

ROUNDS = 41
"""Timing rounds per kernel. The reference is timed just before each."""
TINY_ROUNDS = 3
TINY_LABELS = ("codec: packet of a ping and six records, decode", "engine: a ping")

Ratios = dict[str, float]
"""The cost of one call relative to the reference, by kernel label. The reference itself is omitted."""


class Unit(Enum):
    """The quantity that a ratio compares."""

    INSTRUCTIONS = "instructions"
    """Preferred, because instruction counts are unaffected by other load on the machine."""
    CPU = "cpu"
    """Thread CPU time, the fallback when instructions cannot be counted."""
    CLUSTERS = "clusters"
    """Real clusters relative to another product, from `python -m benchmarks compare`."""
    GROWTH = "growth"
    """Clusters of several sizes relative to theory, from `python -m benchmarks scale`."""
    START = "start"
    """CPU and wall time of starting `shoal up`, whose instructions cannot be counted."""


KERNEL_UNITS = (Unit.INSTRUCTIONS, Unit.CPU)
"""The units that apply to kernels."""


def choose_kernels(*, tiny: bool) -> list[Kernel]:
    """Return all kernels except the reference, or only a few for a smoke test."""
    return [kernel for kernel in KERNELS if kernel is not REFERENCE and (not tiny or kernel.label in TINY_LABELS)]


def measure_ratios(unit: Unit, kernels: Sequence[Kernel], *, tiny: bool) -> Ratios:
    """Measure kernels and the reference in one run.

    Raises:
        CountFailed: instructions cannot be counted here.
    """
    progress = Progress("check")
    if unit is Unit.INSTRUCTIONS:
        progress.report(f"instructions of {len(kernels)} kernels, up to a minute")
        counts = count_instructions([REFERENCE, *kernels], TINY_CALLS if tiny else CALLS_MAX)
        return {kernel.label: counts[kernel.label] / counts[REFERENCE.label] for kernel in kernels}
    progress.report(f"CPU time of {len(kernels)} kernels")
    return _time_ratios(kernels, TINY_ROUNDS if tiny else ROUNDS)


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
