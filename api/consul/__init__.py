"""Consul's HTTP API: the agent, catalog, health, coordinate and status endpoints.

Some writes are accepted by GET, as in Consul 0.7. Responses, and the errors about unknown keys, follow 1.8.

Start with the table in `routes`. Its handlers are in `agent` (this node) and `catalog` (the whole cluster), and `stubs`
covers the features that Shoal lacks. `request`, `query_options` and `filters` read a request, `serialize` builds the
types in `answers`, and `bodies` documents the request bodies.
"""
