"""What members do over TCP after the handshake: joins, push-pull syncs and the fallback ping.

Read in this order:

    push_pull     the sync protocol; listing defines the order of its entries
    join_check    whether to accept a peer during its handshake
    streams       routes each stream's messages, using the state in stream_state
    reasons       why a sync starts, and the policy for each reason
    scheduler     starts every sync, within the limits of sync_limiter
    anti_entropy  asks for a sync periodically, and when view hashes keep differing
    load          keeps other syncs from repeating a bulk transfer
"""
