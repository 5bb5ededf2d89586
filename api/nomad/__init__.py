"""Nomad's HTTP API: the agent endpoints and service discovery. Every node acts as both a client and a server.

Start with the table in `routes`. `agent` has the agent's handlers, and `member`, `config` and `stats` build their
responses. `service` lists services, which `selection` filters and paginates. `event` streams what `event_buffer`
derives from the catalog, and `monitor` streams the log. `answers` declares the response types.
"""
