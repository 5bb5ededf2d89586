"""Signatures made outside the cluster, by license issuers and by operators.

`signing_key` is the key that both use. `license` defines what an issuer signs, and `operator_signature` and
`cluster_token` what an operator signs. `utc_time` reads and writes their timestamps.
"""
