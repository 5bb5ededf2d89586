"""Assign keys to live members by rendezvous hashing.

Nodes with the same member list agree on every key's owner. A ring is not a lock: while member lists differ, as they do
during a partition, a key can have two owners.
"""

from shoal.embedding.ring import Ring, RingChange, owners

__all__ = ["Ring", "RingChange", "owners"]
