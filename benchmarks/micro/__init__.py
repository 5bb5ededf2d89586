"""Microbenchmarks of a node's components, with one file per subject.

    python -m benchmarks micro                     everything, about three minutes
    python -m benchmarks micro --only receive      one subject
    python -m benchmarks micro --instructions      instructions per call of the kernels
    python -m benchmarks micro --tiny --json       a quick smoke test

Reading order: `scale` (run sizes and timing), `subject` (the list of subjects), then a file per subject. `material` and
`peer` build the inputs. `kernel`, `kernel_list`, `instruction` and `counted` define and measure deterministic
workloads, which `benchmarks.check` compares with a baseline.
"""
