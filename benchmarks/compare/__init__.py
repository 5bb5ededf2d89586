"""Shoal beside its peers, in one run: the same cluster of real processes of each product, in turn.

    python -m benchmarks compare --peers serf,kinship --nodes 5,20,50

Reading order: `events` (what nodes log about each other, whatever the product), `products` (`product`, a file for each,
and `node_process`), `log_reader`, `network`, `cluster`, `lifecycle` and `cpu_load` (what is done to a cluster, and
measured), `watch` (Shoal with other settings), `messaging` (user events and queries), `plan` (in which order), `row`
(the figures and their aims), `summary`, `comparison`, and what is shown: `table`, `page`, `plot`.
"""
