"""Simulate catalog changes and a dead host among 10,000 members.

Reading order: `cluster` (the simulated members), `traffic` (the size of what they send), `run` (the phases),
`memory_check` (whether the cluster fits), `command`.
"""
