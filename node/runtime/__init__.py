"""Low-level modules that the node and its listeners share. They know nothing about the cluster.

`scheduler` shares the event loop between the engine and clients, and `supervisor` contains internal errors. `sockets`
has addresses and TLS contexts, `endpoint` groups a listener's sockets, `http_parser` adapts h11, `regexp` compiles
users' patterns, and `decoding` decodes text. `host` is the machine that a node runs on, which a simulation can replace.
`stable_address` tells which of the machine's IPv6 addresses will last. `url_mask` hides a URL's secrets in other text.
`shortage` recognizes a lack of threads or file descriptors. `unknown_keys` rejects a misspelled key of a definition,
with a `suggestion`.
"""
