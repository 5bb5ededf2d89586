"""Merging verified claims into the member list, and acting on those that are news.

Read in this order:

    handler       the path of a claim, and the replies that correct its sender
    batch         what this node knows about the message that it is merging
    claim_filter  which accusations and records are dropped or deferred instead of merged
    new_record    what the engine does about a member's new record
    announcer     which changes users see for that record, and when
"""
