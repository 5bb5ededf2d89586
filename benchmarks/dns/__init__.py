"""DNS: CPU time per query beside Consul, and failure detection during a flood of queries.

Reading order: `command`, `measure` (the cases and their targets), `servers` and `recursor` (what is queried),
`dnsperf` (the load).
"""
