"""The catalog, health, coordinate and status routes, which cover the whole cluster.

A handler in `catalog`, `health` or `coordinate` validates a request and describes its result. `listing` does the
waiting and caching, and `directory` selects the entries. `instance_list` reuses those of unchanged nodes.
`external` has the writes.
"""
