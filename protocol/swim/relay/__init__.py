"""The relay tree: the one route by which a changed fact reaches every member. Syncs repair what it misses.

Read in this order:

    ring      the order of the members, and how an arc of them is cut into smaller ones
    tree      who passes facts to whom, and what happens when a member does not respond
    link      acknowledged delivery to one member; parcels packs its datagrams, and congestion slows it down
    receipts  what an ack reports; `swim.fact_inbox` is the rest of the receiving end
    fallback  catching up by datagram when no sync gets through

`older_releases` serves the members that do not know the tree.
"""
