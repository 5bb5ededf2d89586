"""Authors and their statements, for tests that verify no signatures: a signature here is a hash."""

from dataclasses import dataclass
from hashlib import blake2b
from ipaddress import IPv4Address, IPv6Address, ip_network

from hypothesis import strategies as st

from shoal.protocol.address import Address
from shoal.protocol.ulid import MemberId, compose_ulid
from shoal.protocol.wire.key_change import KeyChange, KeyStep, encode_key_change
from shoal.protocol.wire.message import Claim, Topic
from shoal.protocol.wire.statement import (
    Accusation,
    Eviction,
    Process,
    Record,
    Revocation,
    Statement,
    decode_statement,
    encode_accusation,
    encode_eviction,
    encode_record,
    encode_revocation,
)

HOME = Address("10.0.0.1", 7946)


@dataclass(frozen=True, slots=True)
class Author:
    """A member that signs statements; `salt` gives another signature of the same statement."""

    key: bytes
    id: MemberId

    def sign(self, body: bytes, salt: bytes = b"") -> bytes:
        """Return a signature of 64 bytes, as simulations.world makes it."""
        return blake2b(self.key + body + salt, digest_size=64).digest()

    def record(
        self,
        incarnation: int = 1,
        *,
        has_left: bool = False,
        name: str | None = None,
        address: Address = HOME,
        begun: int | None = None,
        start: int = 1,
        twin: int = 0,
        license_id: str = "",
        display_name: str = "",
        tags: dict[str, str] | None = None,
        protocol_range: tuple[int, int, int] = (1, 1, 1),
        capabilities: int = 0,
        fact_version: int = 0,
        salt: bytes = b"",
    ) -> Record:
        """Sign a record; without `begun` it is the first of its process."""
        body = encode_record(
            id=self.id,
            public_key=self.key,
            name=name or f"n{int.from_bytes(self.id[6:], 'big')}",
            address=address,
            incarnation=incarnation,
            has_left=has_left,
            process=Process(incarnation if begun is None else begun, start),
            twin=twin,
            protocol_range=protocol_range,
            version="1",
            license_id=license_id,
            display_name=display_name,
            tags=tags or {},
            capabilities=capabilities,
            fact_version=fact_version,
        )
        statement = decode_statement(self.sign(body, salt) + body)
        assert isinstance(statement, Record)
        return statement

    def accuse(self, subject: MemberId, incarnation: int = 1, *, salt: bytes = b"") -> Accusation:
        """Sign an accusation."""
        body = encode_accusation(self.id, subject, incarnation)
        return Accusation(self.sign(body, salt) + body, self.id, subject, incarnation)

    def evict(self, subject: MemberId, incarnation: int = 1, *, prune: bool = False, salt: bytes = b"") -> Eviction:
        """Sign an eviction."""
        body = encode_eviction(self.id, subject, incarnation, prune)
        return Eviction(self.sign(body, salt) + body, self.id, subject, incarnation, prune)

    def revoke(self, subject: MemberId, version: int = 1, *, revoked: bool = True, salt: bytes = b"") -> Revocation:
        """Sign the revocation or reinstatement of an id."""
        body = encode_revocation(self.id, self.key, subject, version, revoked)
        return Revocation(self.sign(body, salt) + body, self.id, self.key, subject, version, revoked)

    def change_key(self, step: KeyStep, key: bytes, version: int = 1, *, rotates: bool = False) -> KeyChange:
        """Sign a change of a cluster key: with the key itself for ADD, and otherwise with its id."""
        body = encode_key_change(self.id, self.key, step, version, key, rotates=rotates)
        statement = decode_statement(self.sign(body) + body)
        assert isinstance(statement, KeyChange)
        return statement

    def add_key(self, key: bytes, *, rotates: bool = False) -> KeyChange:
        """Sign the addition of a cluster key."""
        return self.change_key(KeyStep.ADD, key, rotates=rotates)


def author(index: int) -> Author:
    """Return the author of a number; ids sort by it, and end in its last byte."""
    key = bytes((index,)) * 32 if index < 256 else index.to_bytes(32, "big")
    return Author(key, MemberId(compose_ulid(1_700_000_000_000 + index, index.to_bytes(10, "big"))))


def open_any(raw: bytes) -> Statement | None:
    """Decode a statement without a check of its signature."""
    return decode_statement(raw)


authors = st.integers(0, 255).map(author)
ids = st.binary(min_size=16, max_size=16).map(MemberId)
incarnations = st.integers(0, (1 << 63) - 2)
ages = st.integers(0, 100 * 365 * 86_400)
names = st.from_regex(r"[A-Za-z0-9][A-Za-z0-9._-]{0,20}", fullmatch=True)


def _is_one_host(ip: IPv4Address | IPv6Address) -> bool:
    """Return whether a record may have this address; here by `ipaddress`, in the decoder by its bytes."""
    if isinstance(ip, IPv6Address) and (ip.is_link_local or ip.ipv4_mapped is not None):
        return False
    return not ip.is_multicast and ip not in ip_network("0.0.0.0/8") and not ip.is_unspecified


hosts = st.one_of(st.ip_addresses(v=4), st.ip_addresses(v=6)).filter(_is_one_host).map(str)
addresses = st.builds(Address, hosts, st.integers(1, 65_535))
texts = st.text(st.characters(categories=("L", "N", "P", "S")), max_size=12)
tags = st.dictionaries(texts.filter(bool), texts, max_size=4)
numbers = st.integers(0, (1 << 32) - 1)
hashes = st.integers(0, (1 << 64) - 1)
topics = st.sampled_from(Topic)


@st.composite
def records(draw: st.DrawFn) -> Record:
    """Draw any record."""
    incarnation = draw(incarnations)
    return draw(authors).record(
        incarnation,
        has_left=draw(st.booleans()),
        name=draw(names),
        address=draw(addresses),
        begun=draw(st.integers(0, incarnation)),
        start=draw(hashes),
        twin=draw(hashes),
        license_id=draw(texts),
        display_name=draw(texts),
        tags=draw(tags),
    )


accusations = st.builds(lambda who, subject, i: who.accuse(subject, i), authors, ids, incarnations)
evictions = st.builds(
    lambda who, subject, i, p: who.evict(subject, i, prune=p), authors, ids, incarnations, st.booleans()
)
revocations = st.builds(
    lambda who, subject, v, r: who.revoke(subject, v, revoked=r), authors, ids, incarnations, st.booleans()
).filter(lambda revocation: revocation.issuer != revocation.subject)
statements = st.one_of(records(), accusations, evictions, revocations)
claims = st.builds(Claim, statements, ages)
record_claims = st.builds(Claim, records(), ages)
