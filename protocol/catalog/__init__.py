"""What members offer: services, and the checks of their health.

service       Service: a service of a member
check         Check: a check of a member, with CheckStatus and CheckKind
definition    CheckDefinition: how a check is run, as it was registered
registration  both, read from JSON as Consul has it: `fields`, with `duration`, `meta` and `text`
unsupported   the fields of a registration that are rejected
external      ExternalNode: a machine without an agent, and the entries that describe it; with `external_definition`
listed        Indexed, ListedCheck: these values as catalog and API list them
manifest      Manifest: how a reader knows that it holds all checks of a service
key           the keys of their facts
bounds        how large each may be

The node and its HTTP API share these values. Services and checks travel as facts, a key and a value each, signed by
their member (`protocol.wire.fact`). The id is in the key alone.
"""
