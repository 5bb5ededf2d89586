"""Who may speak: identities, cluster keys, sealed datagrams and streams. Pure; keys and entropy come in.

Read in this order:

    aead       the one cipher under every seal
    identity   Ed25519 key, the id that commits to it, signing of statements
    verifier   which statements are genuine, and the memory of those that were
    key_source the cluster keys, as this package reads them
    session    keys and window for one peer
    opened     what a datagram that came held, or why it was dropped
    datagram   the check that every datagram passes
    hello      the first two frames of a stream
    handshake  two machines that prove both sides and agree on session keys, by the
               tables of handshake_state; handshake_failure says how it can end
    channel    sealed frames after it
"""
