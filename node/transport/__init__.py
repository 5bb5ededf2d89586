"""The node's sockets, and the driver that connects them to the engine.

Start with `driver`. Datagrams: `udp`, `idle_loop` and `nonce_bytes`. Streams: `tcp`, `connection`, `stream_slots` and
`contact_refusals`. Diagnosis: `pending_ping`, `path_check` and `key_mismatches`. Addresses: `resolver`, `survey`,
`address_conflict` and `mdns`.

`gateways` reaches the members that can only dial out. `http` is the client for outgoing HTTP requests.
"""
