"""Records of the cluster: state that no host owns, and that must outlive every one of them.

A fact belongs to a member, and goes with it. A *record* is stored by every node, and published as a fact by a few live
members, its *carriers*, so that the others and every newcomer receive it. Readers ask the store, so a record does not
vanish while it changes carriers.

    store       one kind's records on this node, and the copies that members publish
    carriers    which records this node publishes
    outbox      publishes them within its quota of facts
    ranking     the order in which members volunteer

The kinds are cluster tokens (`node.cluster.token_replicas`), external entries (`node.services.external_entries`) with
their horizons, losses with their dismissals (`node.services.loss_records`), `node.services.endings` and
`node.services.expectations`.
"""
