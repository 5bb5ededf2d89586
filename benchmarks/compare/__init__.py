"""Compare Shoal with other products by running an equivalent cluster of real processes for each in turn.

    python -m benchmarks compare --peers serf,kinship --nodes 5,20,50

Reading order: `events` (product-neutral log events), `products` (`product`, one file per product, and `node_process`),
`log_reader`, `network`, `cluster`, `lifecycle` and `cpu_load` (the measured stages), `watch` (Shoal with other
settings), `messaging` (user events and queries), `faults` (dead hosts and partitions), `overload` and `cpu_limit`
(starved agents), `plan` (the order), `row` (the figures and their targets), `summary`, `comparison`, and the output:
`table`, `page`, `plot`.
"""
