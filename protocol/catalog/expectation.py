"""Where an operator expects a service to have a usable instance. It affects status and alerts, and never a lookup.

An expectation is a record of the cluster. The latest one for a name wins, and clearing it leaves a tombstone.
"""

from dataclasses import dataclass
from enum import StrEnum
from hashlib import blake2b
from typing import Final, Self

from shoal.protocol.catalog.bounds import SERVICE_NAME_LENGTH_MAX
from shoal.protocol.catalog.external import DATACENTER_LENGTH_MAX
from shoal.protocol.catalog.registration import OWN_SERVICE
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.wire.field import (
    FIELDS_MAX,
    U63_MAX,
    expect_any_text,
    expect_array,
    expect_fields,
    expect_int,
    pack,
    unpack,
)

EXPECTATION_PREFIX: Final = b"\x00expected"
DIGEST_SIZE: Final = 12
DATACENTERS_MAX: Final = 16
VALUE_SIZE_MAX: Final = 800
"""Bytes, so that it fits in one fact."""
WILDCARD: Final = "*"
"""At the end of a name, it matches any rest."""


class Where(StrEnum):
    """The scope of an expectation. The values are stored and sent."""

    DATACENTERS = "datacenters"
    ANYWHERE = "anywhere"
    NEVER = "never"
    CLEARED = "cleared"
    """A tombstone."""


@dataclass(frozen=True, slots=True)
class Expectation:
    """One version of what is expected of a service, or of all with a prefix. Names are in lowercase."""

    service: str
    where: Where
    datacenters: tuple[str, ...]
    """Sorted. Empty unless `where` is DATACENTERS."""
    written_at_ms: int
    has_dismissed: bool = False
    """For a tombstone: whether its writer has dismissed the losses that it retires. Not in records from 0.7.0."""

    @property
    def key(self) -> bytes:
        """The key of its record."""
        return expectation_key(self.service)

    @property
    def is_prefix(self) -> bool:
        """Whether it applies to every name that begins like its own."""
        return self.service.endswith(WILDCARD)

    def covers(self, datacenter: str) -> bool:
        """Return whether it says anything about a datacenter."""
        return self.where is not Where.DATACENTERS or datacenter in self.datacenters

    def validate(self) -> None:
        """Raise InvalidRequest if it cannot be applied or published."""
        if not 0 < len(self.service) <= SERVICE_NAME_LENGTH_MAX:
            raise InvalidRequest(f"a service's name must have 1 to {SERVICE_NAME_LENGTH_MAX} characters")
        if self.service == OWN_SERVICE:
            raise InvalidRequest(f"`{OWN_SERVICE}` stands for the members, which are monitored anyway")
        if WILDCARD in self.service[:-1]:
            raise InvalidRequest(f"`{WILDCARD}` is allowed only at the end of a name")
        if self.is_prefix and self.where not in (Where.NEVER, Where.CLEARED):
            raise InvalidRequest("a prefix can only mark services as never expected: name each expected service")
        if (self.where is Where.DATACENTERS) != bool(self.datacenters):
            raise InvalidRequest("name at least one datacenter, or expect the service anywhere or never, but not both")
        if len(self.datacenters) > DATACENTERS_MAX:
            raise InvalidRequest(f"too many datacenters: {len(self.datacenters)} (the limit is {DATACENTERS_MAX})")
        if not all(0 < len(name) <= DATACENTER_LENGTH_MAX for name in self.datacenters):
            raise InvalidRequest(f"a datacenter's name must have 1 to {DATACENTER_LENGTH_MAX} characters")
        if len(self.encode()) > VALUE_SIZE_MAX:
            raise InvalidRequest(f"the names are too long: together they may have about {VALUE_SIZE_MAX} bytes")

    def encode(self) -> bytes:
        """Return the value of its record."""
        fields = (self.service, self.where.value, self.datacenters, self.written_at_ms)
        return pack((*fields, True) if self.has_dismissed else fields)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode the value of a record.

        Raises:
            MalformedMessage: a field has the wrong type, or the expectation is invalid.
        """
        fields = unpack(data, FIELDS_MAX)
        service, where, names, written_at_ms = expect_fields(fields, "expectation", 4)
        if where not in tuple(Where):
            raise MalformedMessage("an expectation has an unknown scope")
        names = expect_array(names, "datacenters", DATACENTERS_MAX)
        expectation = cls(
            expect_any_text(service, "service name", SERVICE_NAME_LENGTH_MAX, 1),
            Where(where),
            tuple(expect_any_text(name, "datacenter", DATACENTER_LENGTH_MAX, 1) for name in names),
            expect_int(written_at_ms, "time", U63_MAX),
            has_dismissed=fields[4:5] == (True,),
        )
        try:
            expectation.validate()
        except InvalidRequest as error:
            raise MalformedMessage(str(error)) from None
        return expectation


def expectation_key(service: str) -> bytes:
    """Return the key of the record for a name or prefix, given in lowercase."""
    return EXPECTATION_PREFIX + blake2b(service.encode(), digest_size=DIGEST_SIZE).digest()
