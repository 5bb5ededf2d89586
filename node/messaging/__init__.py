"""User events, queries and direct messages: the Trio side of `protocol.swim.messaging`.

Start with `messaging`, the public interface, and `values`, what it returns and raises. An event passes through
`user_events`, `filters` and `coalescer` to the event bus, where a `subscription` reads it. `asking` and `responding`
are the two ends of a query, and `direct` sends and receives messages. `pattern` stands in for RE2 in filters.
"""
