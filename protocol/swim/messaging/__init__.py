"""Application traffic between members: user events, queries and direct messages.

None of it is part of the view hash, and none of it is sent to a member whose record lacks the capability.

For user events, read `values.event` (the effects), `run_log` (what a member stores of one sender), `event_reader`
(ordered delivery), `event_window` (limits), `event_peers` (the relay tree), `event_writer` (batching and backpressure),
`event_repair` (gaps) and `event_log` (routing and anti-entropy).

For direct messages and queries, read `values.delivery` (the effects and errors), `transfer_sender` and
`transfer_receiver` (reliable transfers), `queries`, and `unicast` (the entry point).

`tunnels` carries both over TCP when a path drops their datagrams.
"""
