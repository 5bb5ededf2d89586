"""Facts: signed key-value pairs that each member publishes about itself, such as its services and checks.

Read in this order:

    store               the merge rules and size limits
    overflow            extra capacity for long-lived peers
    publisher           writing this node's facts and merging those of others
    tags                the fact for tags that do not fit in a record
    vivaldi             network coordinates
    coordinate_tracker  when this node updates and publishes its coordinate
"""
