"""The `events` stage: user events and queries, sent and received through each product's client API.

Reading order: `client` (what the stage needs from a product), `serf_client` and `shoal_client`, `deliveries` (the
bookkeeping), and `stage` (the workloads).
"""
