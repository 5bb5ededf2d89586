"""Floods one agent of a real cluster with clients that make it hold memory.

Reading order: `loads` has the clients, `trial` runs them against an agent, and `command` prints the result.
"""
