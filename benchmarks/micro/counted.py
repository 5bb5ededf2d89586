"""The process whose instructions `instruction` counts.

    python -m benchmarks.micro.counted CALLS_MAX LABEL...

For each kernel, it warms up and then makes batches of N and 2N calls. It marks the batch boundaries with an otherwise
unused system call, at which valgrind starts a new count.
"""

import os
import sys

from shoal.benchmarks.micro.kernel import make_calls
from shoal.benchmarks.micro.kernel_list import BY_LABEL

MARK = "getsid"
"""The C function that ends a count."""
PARTS = 3
"""Counts produced per kernel: the setup, N calls, and 2N calls."""


def main(calls_max: int, labels: list[str]) -> None:
    """Run the kernels named on the command line."""
    for label in labels:
        kernel = BY_LABEL[label]
        count = min(kernel.count, calls_max)
        calls = kernel.prepare()
        make_calls(calls(2 * count))
        once, twice = calls(count), calls(2 * count)
        os.getsid(0)
        make_calls(once)
        os.getsid(0)
        make_calls(twice)
        os.getsid(0)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
