"""Facts: signed key-value pairs that each member publishes about itself, such as its services and checks.

Read in this order:

    publisher           writing this node's facts and merging those of others into `members.fact_store`
    pacer               when they are written, so that they stay within the receivers' rate limit
    vivaldi             network coordinates
    coordinate_tracker  when this node updates and publishes its coordinate
"""
