"""Translates a Consul agent's configuration to TOML, for `shoal config import`.

The result is never more open than the Consul agent. Where Shoal cannot restrict something as Consul did, the feature
is left off, and a note says how to turn it on. No note or error contains a secret.

Reading order: `keys` (Consul's settings), `files` (parsing and merging), `agent` (the translation), `access` (ACLs, TLS
and listeners), `sockaddr` (address templates) with `host_addresses` and `candidates`, `checks` (their TLS files),
`services`, and `defaults` (what the files leave unsaid).
"""
