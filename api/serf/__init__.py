"""Serf's RPC, which the `serf` command and Serf's client libraries speak.

Reading order: `framing` (the wire format), `connection` (one client's socket), `session` (authentication and dispatch),
then the commands in `cluster`, `keys`, `streams`, `query` and `monitor`, and last `server`.
"""
