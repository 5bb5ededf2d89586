"""Signatures made outside the cluster, by license issuers and by operators.

`signing_key` is the key that both use. `license` and `operator_signature` define what each one signs.
"""
