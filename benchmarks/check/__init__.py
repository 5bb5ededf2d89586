"""Detect performance regressions by comparing costs with a baseline.

    python -m benchmarks check            measure, compare, exit 1 on a regression
    python -m benchmarks check --write    measure, and make this the baseline

By default, the check compares only counts, which other load on the machine does not affect: the instructions of each
kernel (function calls without valgrind), the function calls and modules of `shoal up`, and the memory blocks and
modules of a production host. Only `--by cpu` compares figures that are derived from times.

Reading order: `measurement` (kernels), `start` (`shoal up`), `call_counter` (used by both), `memory` and
`memory_counter` (a production host), `baseline` (the file), `verdict` (the comparison), `command`.
"""
