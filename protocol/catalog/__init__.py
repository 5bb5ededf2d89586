"""Services and health checks: their values, encodings and validation, shared by the node and its APIs.

    service               Service, and its encoding
    check                 Check: the state of a check as all members see it
    definition            CheckDefinition: how a check is run, known only to its own node
    manifest              how a reader knows that it has all checks of a service
    parts                 how a value that does not fit in one fact is split
    listed                services and checks with their catalog indexes
    external              nodes without an agent; `external_definition` has the definitions of their checks
    horizon               what remains of the oldest deregistrations of external nodes
    loss                  what tells a lost service from a retired one; `ending` says how an ephemeral member ended
    expectation           where an operator expects a service to have a usable instance
    registration          parses registrations in Consul's JSON format, using `fields`, `duration` and `text`
    network_checks        the keys of HTTP, TCP and gRPC checks, which `registration` reads
    dns                   names and tags that have a special meaning in DNS
    read_policy           what a node sends while it may lack part of the catalog
    bounds                size limits

Services and checks travel as signed facts (`protocol.wire.fact`). A fact's key is a one-letter prefix followed by
the ID in UTF-8; the value does not repeat the ID.
"""
