"""Records of the cluster: state that no host owns, and that must outlive every one of them.

A fact belongs to a member, and is deleted when that member is removed. But a token that an operator creates through
host A must still work after A has been replaced. Such state is a *record* of the cluster, which is unrelated to the
signed `Record` in which a member describes itself.

Every node stores every record on disk. A few live members, the record's *carriers*, also publish it as an ordinary
fact, so that the others and every newcomer receive it. When a carrier goes away, another member takes over. Readers use
the store rather than the facts, so a record does not vanish in the meantime.

    store       one kind's records on this node, and the copies that members publish
    carriers    which records this node publishes
    outbox      publishes them within its quota of facts
    ranking     the order in which members volunteer

The kinds are cluster tokens (`node.cluster.token_replicas`), external entries (`node.services.external.entries`) with
their horizons, losses with their dismissals (`node.services.loss_records`), `node.services.endings` and
`node.services.expectations`.
"""
