"""What this node knows of its cluster, and how far that can be trusted.

Read `protocol.swim.peer_table` first: it is the model. `peer_feed` feeds it, `completeness` tells the front ends its
result, and `fact_count` publishes what peers need for theirs. `member_list` stores the members with their states, and
`entry` combines a stored member with the engine's. `witnesses` finds the stored members that the cluster has removed,
using `missing_fact` and `gaps`. `datacenters` narrows a partial view to the datacenters that it concerns, and
`datacenter_links` measures whether this node can reach each of the others.
"""
