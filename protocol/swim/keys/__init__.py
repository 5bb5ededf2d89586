"""Cluster keys and their rotation.

A cluster key admits a node to the cluster. Keys change through signed ADD, USE and RETIRE statements
(`protocol.wire.key_change`), which converge to the same keyring in any order. On each node, a key is in one of these
states:

    state      encrypts  accepted from     entered by                                  sent to peers
    ---------  --------  ----------------  ------------------------------------------  ---------------------------
    installed  no        anyone            ADD; or USE of another key, if it was       yes, unless a rotation
                                           primary                                     supersedes it
    primary    yes       anyone            USE with the highest version                the same
    former     no        existing members  RETIRE; or the revocation of its sponsor,   no
                                           if it was ever primary
    ended      no        members admitted  USE of a later rotation's key, if it was    no
                         by the rotation   ever primary or already former
    retired    no        nobody            newer keys taking the 4 slots for former    no
                                           and ended keys; the revocation of its
                                           sponsor, if it was never primary

"Encrypts" refers to first contacts; datagrams to a known peer use the newest key that it has named. A key that was
never primary is simply removed when a rotation supersedes it. A former key becomes primary again only if concurrent
retirements would otherwise leave no primary key. An ended key never does, because a revoked member may know it. The key
of a rotation is sent only to members that predate the rotation.

Read in this order:

    keyring     the states above, and how changes merge
    held_key    the values in a keyring, and their stored form
    succession  which keys a rotation supersedes
    key_file    the text form that operators copy to a new node
    sharing     who may change keys, and who may receive them
    repair      anti-entropy for members that missed a change

The engine owns `sharing` and `repair`. Its driver owns the keyring and changes it through `protocol.rekey`.
`node.cluster.keyring` adds the disk and the clock.
"""
