"""Embeds a node in a program, behind `api.facade`. Unless the program uses Trio, the node runs in its own thread.

Reading order: `member`, `instance` and `change` (the values that a program sees), `view` (a thread-safe copy of the
member list), `trio_node` (the interface for Trio) and `http` (its optional listeners), `bridge` and `engine_thread`
(calls from other threads), `feed` (iterators), `cluster` and `messaging` (what the two threaded interfaces share),
then `aio` for asyncio and `blocking` for threads. `ring` assigns keys to members.
`registration` and `reports` implement the methods for services, the status and the journal.
The public names are in `shoal`, `shoal.aio`, `shoal.blocking` and `shoal.ring`.
"""
