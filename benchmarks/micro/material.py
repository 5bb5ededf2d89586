"""Inputs for the microbenchmarks: real identities, a cluster, and signed statements."""

import os
from collections.abc import Callable
from dataclasses import dataclass

from shoal.protocol.address import Address
from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import (
    CAPABILITIES,
    Accusation,
    Process,
    Record,
    Statement,
    decode_statement,
    encode_accusation,
    encode_record,
)

NOW_MS = 1_700_000_000_000
INCARNATION = NOW_MS
TAGS = {"dc": "dc1", "region": "global"}
"""Included in every node's record."""

Entropy = Callable[[int], bytes]


@dataclass(frozen=True, slots=True)
class Author:
    """An identity that can sign."""

    identity: Identity
    signer: StatementSigner
    name: str
    address: Address

    @property
    def id(self) -> MemberId:
        """The author's node ID."""
        return self.identity.id

    def record(self, incarnation: int = INCARNATION, *, has_left: bool = False) -> Record:
        """Sign a record."""
        body = encode_record(
            capabilities=CAPABILITIES,
            id=self.identity.id,
            public_key=self.identity.public_key,
            name=self.name,
            address=self.address,
            incarnation=incarnation,
            has_left=has_left,
            process=Process(incarnation, incarnation),
            twin=0,
            protocol_range=(1, 1, 1),
            version="0.1.0",
            license_id="",
            display_name="",
            tags=TAGS,
        )
        return read_as(Record, self.signer.sign(body) + body)

    def claim(self, incarnation: int = INCARNATION) -> Claim:
        """Sign a record, as a packet carries it."""
        return Claim(self.record(incarnation))

    def accuse(self, subject: MemberId, incarnation: int = INCARNATION) -> Accusation:
        """Sign an accusation."""
        body = encode_accusation(self.id, subject, incarnation)
        return read_as(Accusation, self.signer.sign(body) + body)


def make_keyring(entropy: Entropy = os.urandom) -> Keyring:
    """Create the keyring of a new cluster."""
    return Keyring.generate(NOW_MS, entropy)


def make_author(keyring: Keyring, index: int, entropy: Entropy = os.urandom) -> Author:
    """Make a member that was created `index` ms after the first."""
    identity = Identity.generate(NOW_MS + index, entropy)
    address = Address(f"10.{index // 62_500}.{index // 250 % 250}.{index % 250 + 1}", 7946)
    return Author(identity, StatementSigner(identity, keyring.cluster_id), f"node-{index:05}", address)


def make_authors(keyring: Keyring, count: int, entropy: Entropy = os.urandom) -> list[Author]:
    """Create the given number of members."""
    return [make_author(keyring, index, entropy) for index in range(count)]


def read_as[S: Statement](kind: type[S], raw: bytes) -> S:
    """Decode a statement of the expected type.

    Raises:
        TypeError: the statement has a different type.
    """
    statement = decode_statement(raw)
    if not isinstance(statement, kind):
        raise TypeError(f"{type(statement).__name__} is no {kind.__name__}")
    return statement
