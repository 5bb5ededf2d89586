"""The published figures: one command measures them and regenerates the pages that show them.

    python -m benchmarks report

Reading order: `results` (the file of saved results), `parts` (which benchmarks run), `tables`, `summary` and `chart`
(how the results are shown), `outage` (the one figure that is computed), `pages` (where they go), `command`.
"""
