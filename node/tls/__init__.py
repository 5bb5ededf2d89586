"""Automatic TLS: hosts get their HTTPS certificates from the members that have the key of the cluster's CA.

Reading order: `authority` finds the CA's files. `renewal` keeps this host's certificate current, by sending a `request`
to a `signer`, which confirms any further addresses with a `listener_check`. `x509` builds and checks certificates.
docs/tls.md describes the design.

`renewal`, `listener_check` and `x509` load `cryptography`, which takes about 10 MB, so they are imported on first use.
"""
