"""Which batches this node has received from each member."""

import msgspec

from shoal.protocol.bounded import put_bounded
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.relay import ACK_BITS, FactAck, FactBatch

SENDERS_MAX = 16_384
"""Every member sends to the top of the tree. One that is forgotten sends its last batches again."""
_RECENT = 0b1111
"""A missing batch is reported after each of the next three, because an ack can get lost too."""


class _Receipt(msgspec.Struct):
    number: int
    """The highest batch number received."""
    received: int = 0
    """A bitmap, in which bit n is set if batch `number - n` has arrived."""
    is_reported: bool = False


class Receipts:
    """The state behind each `FactAck`."""

    def __init__(self) -> None:
        self._receipts: dict[MemberId, _Receipt] = {}

    def record(self, sender: MemberId, batch: FactBatch) -> bool:
        """Record a batch. Return whether an ack is due, because the sender wants one or an earlier batch is missing."""
        receipt = self._receipts.get(sender)
        # Each link starts at a random number, so a number far from the last one means that the sender has a new link.
        is_new_link = receipt is None or abs(batch.number - receipt.number) >= ACK_BITS
        if receipt is None or is_new_link:
            receipt = _Receipt(batch.number)
            put_bounded(self._receipts, sender, receipt, SENDERS_MAX)
        ahead = batch.number - receipt.number
        if ahead > 0:
            receipt.number = batch.number
            receipt.received = (receipt.received << ahead) % 2**ACK_BITS
        receipt.received |= 1 << (receipt.number - batch.number)
        receipt.is_reported = False
        has_recent_gap = receipt.received & _RECENT != _RECENT
        return batch.wants_ack or has_recent_gap

    def pop_ack(self, sender: MemberId) -> FactAck | None:
        """Return an ack, unless the last one said the same."""
        receipt = self._receipts.get(sender)
        if receipt is None or receipt.is_reported:
            return None
        receipt.is_reported = True
        return FactAck(receipt.number, receipt.received)
