"""Authentication and encryption of statements, datagrams and streams. Callers supply the keys and the entropy.

Read in this order:

    aead        the cipher that everything else uses
    identity    a node's Ed25519 key and id, and the signing of statements
    verifier    signature checks, with a cache; receipts extends that across a restart
    key_source  this package's interface to the cluster keys
    session     the datagram keys and replay window for one peer
    datagram    the datagram format; opened has the results of decrypting one
    hello       the first two frames of a stream
    handshake   mutual authentication and key agreement; handshake_state has its
                transition tables, and handshake_failure its exceptions
    channel     encrypted frames after the handshake
    join_token  the token with which a new host runs that handshake to obtain the cluster keys
"""
