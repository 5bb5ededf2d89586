"""Embeds a node in a program that does not use Trio. The node runs in its own thread, behind `api.facade`.

Reading order: `member` and `change` (the values that a program sees), `view` (a thread-safe copy of the member list),
`engine_thread`, `feed` (reading the node's iterators from other threads), `cluster` and `messaging` (what the two
interfaces share), then `aio` for asyncio and `blocking` for threads. `ring` assigns keys to members.
The public names are in `shoal.aio`, `shoal.blocking` and `shoal.ring`.
"""
