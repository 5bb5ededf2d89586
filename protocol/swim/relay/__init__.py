"""The relay tree: the one route by which a changed fact reaches every member. Syncs repair what it misses.

Gossip sends each statement many times and still misses some members, which is too costly for a catalog that changes
often. The tree sends each fact to each member once, has every hop acknowledged, and repeats only what was lost.

Read in this order:

    ring        the order of the members, and how an arc of them is cut into smaller ones; sorted_overlay stores it
    tree        who passes facts to whom, and what happens when a member is silent or slow
    link        acknowledged delivery to one member; parcels packs its datagrams, and round_trip sets its timeout
    handovers   the facts that a link keeps after a head's ack, in case the head dies before its arc has them
    congestion  what is normal for a datacenter, which tells a sick member from overload
    receipts    what an ack reports; `swim.fact_inbox` is the rest of the receiving end
    fallback    asking an owner for the facts that are known to be missing

`gossip_only` serves the members that lack the capability for the tree.
"""
