"""The routes under /v1/agent, which concern only this node.

`agent` has the general ones, whose responses `config`, `member` and `stats` build. `service`, `check` and `maintenance`
change what the node offers, `local_health` reports on it, and `host` describes the machine.
"""
