"""Measure how cost and detection time grow with cluster size, and compare them with theory.

    python -m benchmarks scale                            5 to 200 real processes, 1,000 and 10,000 simulated members
    python -m benchmarks scale --nodes 5,20 --simulated none --html growth.html
    python -m benchmarks scale --tiny --json              a quick smoke test
    python -m benchmarks largest                          catalog changes and a dead host among 10,000 members

Reading order: `formula` (theory), `quantities` (the measured curves), `real` (processes), `simulated` and `subprocess`
(the simulator, in a child process), `memory_check` (whether a cluster fits), then `table`, `plot` and `page`.
`largest` and `largest_command` are the single large run.
"""
