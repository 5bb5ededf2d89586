"""Shoal's native API, served on every listener.

Start with the table in `routes`. Each group of routes has its own module: `cluster`, `event`, `key`, `revocation`,
`license`, `token`, `sign_in`, `service`, `targets` and `probe`. `answers` gathers the response types. `shoal.client`
imports it, so it must stay light. Errors are JSON: {"error": MESSAGE, "code": CODE}.
"""
