"""The record that says how an ephemeral member ended, for the nodes that were not there to see it.

A node that was cut off or suspended knows only an earlier state of such a member, and may take its services for lost.
The member itself is removed from every list within minutes, and the nodes that saw its end may restart or be replaced.
So they leave an `Ending`, which is a record of the cluster.
"""

from collections.abc import Collection
from hashlib import blake2b
from typing import Final, NamedTuple

from shoal.protocol.catalog.loss import Loss
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import (
    FIELDS_MAX,
    U63_MAX,
    expect_blob,
    expect_bool,
    expect_fields,
    expect_int,
    pack,
    unpack,
)

ENDING_PREFIX: Final = b"\x00ended"
NAME_DIGEST_SIZE: Final = 4
SERVICES_MAX: Final = 128
"""So that it fits in one fact. The ending of a member with more services names none, and disproves no loss."""


class Ending(NamedTuple):
    """The last state of an ephemeral member that has failed or left."""

    incarnation: int
    fact_version: int
    """The version of its last change."""
    service_digests: bytes | None
    """The result of `digest_names` for the services that it still offered."""
    at_ms: int
    """The Unix time."""
    is_settled: bool = False
    """Whether a node has published all the losses that it found at that end. Only then is the ending published."""

    def covers(self, loss: Loss) -> bool:
        """Return whether this is at least as late as the state on which the loss of a failed member is based."""
        if self.incarnation != loss.incarnation:
            return self.incarnation > loss.incarnation
        return loss.fact_version is not None and self.fact_version >= loss.fact_version

    def disproves(self, loss: Loss) -> bool:
        """Return whether the member outlived the verdict behind a loss, or had given up that service."""
        if not loss.has_failed or not self.covers(loss):
            return False
        return self.incarnation > loss.incarnation or not self._may_offer(loss.service)

    def _may_offer(self, service: str) -> bool:
        return self.service_digests is None or _digest_name(service) in self.service_digests

    def encode(self) -> bytes:
        """Return the value of its record."""
        return pack(tuple(self))

    @classmethod
    def decode(cls, data: bytes) -> Ending:
        """Decode the value of a record.

        Raises:
            MalformedMessage: a field has the wrong type or exceeds its limit.
        """
        incarnation, fact_version, digests, at_ms, is_settled = expect_fields(unpack(data, FIELDS_MAX), "ending", 5)
        return cls(
            expect_int(incarnation, "incarnation", U63_MAX),
            expect_int(fact_version, "fact version", U63_MAX),
            None if digests is None else expect_blob(digests, "services", SERVICES_MAX * NAME_DIGEST_SIZE),
            expect_int(at_ms, "time", U63_MAX),
            expect_bool(is_settled, "settled"),
        )


def ending_key(member: MemberId) -> bytes:
    """Return the key of a member's ending."""
    return ENDING_PREFIX + member


def digest_names(services: Collection[str]) -> bytes | None:
    """Return the digests of some lowercase names, or None if there are too many. A collision only keeps a loss."""
    return b"".join(sorted(map(_digest_name, services))) if len(services) <= SERVICES_MAX else None


def _digest_name(service: str) -> bytes:
    return blake2b(service.encode(), digest_size=NAME_DIGEST_SIZE).digest()
