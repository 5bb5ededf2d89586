"""Receipts: proof that an earlier run of this node has accepted a statement's signature.

A receipt is a MAC (keyed BLAKE2b) of the cluster's ID, the author's public key and the statement with its signature.
Those are all the inputs of the signature check, so a receipt replaces that check and no other. Its key is this node's
secret seed. Bytes from any other source, such as a damaged disk or another node, therefore match no statement.

A *table* is a concatenation of receipts in sorted order. It is searched in place, so it needs no parsing and takes no
more memory than its size.
"""

from bisect import bisect_left
from collections.abc import Iterable
from hashlib import blake2b

from shoal.protocol.ulid import ClusterId

RECEIPT_SIZE = 16
"""Without the key, an attacker cannot search for a collision offline. Each guess has to be sent to this node."""

_PERSON = b"shoal-receipt"


class Receipts:
    """Makes the receipts of one node in one cluster, and looks statements up in a table of them."""

    def __init__(self, cluster_id: ClusterId, secret: bytes) -> None:
        self._mac = blake2b(cluster_id, digest_size=RECEIPT_SIZE, key=secret, person=_PERSON)
        self.table = b""
        """The table of an earlier run. It may have any content."""

    def make_table(self, accepted: Iterable[tuple[bytes, bytes]]) -> bytes:
        """Return the table for pairs of a raw statement and its author's public key. Any thread may call this."""
        return b"".join(sorted(self._make_receipt(raw, public_key) for raw, public_key in accepted))

    def covers(self, raw: bytes, public_key: bytes) -> bool:
        """Return whether the table has the receipt for a raw statement and a public key."""
        table = self.table
        if not table:
            return False

        def read_at(offset: int) -> bytes:
            return table[offset : offset + RECEIPT_SIZE]

        receipt = self._make_receipt(raw, public_key)
        index = bisect_left(range(0, len(table), RECEIPT_SIZE), receipt, key=read_at)
        return read_at(index * RECEIPT_SIZE) == receipt

    def _make_receipt(self, raw: bytes, public_key: bytes) -> bytes:
        mac = self._mac.copy()
        mac.update(public_key + raw)  # IDs and keys have a fixed size, so the concatenation is unambiguous
        return mac.digest()
