"""Rendezvous hashing, which `shoal.ring` and the HTTP API share so that they agree on every key's owner."""

from hashlib import blake2b
from typing import Final

WEIGHT_MAX: Final = 100
"""Each unit of weight costs one hash per lookup."""
SCORE_SIZE: Final = 16


def score(key: str | bytes, member_id: str, weight: int) -> bytes:
    """Return a member's highest score for a key; empty if its weight is 0."""
    data = key.encode(errors="surrogatepass") if isinstance(key, str) else key
    prefix = blake2b(member_id.encode(), digest_size=SCORE_SIZE)
    prefix.update(data)
    scores = []
    for ticket in range(weight):
        hasher = prefix.copy()
        hasher.update(b"%d" % ticket)
        scores.append(hasher.digest())
    return max(scores, default=b"")


def read_weight(text: str) -> int:
    """Parse the value of a weight tag. A missing or invalid weight is 1."""
    weight = int(text) if text.isascii() and text.isdigit() and len(text) <= len(str(WEIGHT_MAX)) else 1
    return weight if 1 <= weight <= WEIGHT_MAX else 1
