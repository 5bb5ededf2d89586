"""A seeded search for single requests that hold an agent's event loop for longer than a probe's timeout.

Reading order: `growth` (how one part of a value grows), `operations` (the valid requests, from the OpenAPI documents
and the RPC's commands), `watched_agent` (the agent's side of the measurement), `target` (the benchmark's side), and
`command`.
"""
