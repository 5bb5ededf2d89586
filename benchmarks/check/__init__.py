"""Detect performance regressions by comparing cost ratios with the baselines in the repository.

    python -m benchmarks check            measure, compare, exit 1 on a regression
    python -m benchmarks check --write    measure, and make this the baseline

    python -m benchmarks compare --nodes 20 --json > run.json      about 20 minutes
    python -m benchmarks check --comparison run.json               real clusters: memory, idle CPU, detection

Reading order: `measurement` (kernels relative to a reference), `start` (`shoal up`), `clusters` (ratios to other
products), `baseline` (the file), `verdict` (the comparison), `command`.
"""
