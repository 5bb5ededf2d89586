"""The identities that an attacker signs with: its own, and fake ones that the cluster key lets it create."""

from dataclasses import dataclass, replace

from shoal.protocol.address import Address
from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.context import Sign
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact, encode_fact
from shoal.protocol.wire.key_change import KeyChange, KeyStep, encode_key_change
from shoal.protocol.wire.statement import (
    SIGNATURE_SIZE,
    Accusation,
    Eviction,
    Process,
    Record,
    Revocation,
    decode_statement,
    encode_accusation,
    encode_eviction,
    encode_record,
    encode_revocation,
)
from shoal.simulations.world import EPOCH_MS, Node, World
from shoal.simulations.world.node import Disk

MADE_UP_FIRST = 10_000_000
"""The first number for fake members, far above that of any real node."""


@dataclass(slots=True, eq=False)
class Signer:
    """One identity, and the machine that it sends from."""

    node: Node
    """The sending node. For a fake identity, an unregistered stub that shares the attacker's engine."""
    sign: Sign
    name: str
    address: Address
    incarnation: int
    start: int

    @property
    def id(self) -> MemberId:
        """The member id."""
        return self.node.id

    def record(self, incarnation: int, *, has_left: bool = False, tags: dict[str, str] | None = None) -> Record:
        """Sign a record of this identity."""
        body = record_body(
            self.id,
            self.node.profile.public_key,
            self.name,
            self.address,
            incarnation,
            has_left=has_left,
            start=self.start,
            tags=tags or {},
            license_id=self.node.settings.license_id,
        )
        return read_record(self.sign(body) + body)

    def accuse(self, subject: MemberId, incarnation: int) -> Accusation:
        """Sign an accusation."""
        body = encode_accusation(self.id, subject, incarnation)
        return Accusation(self.sign(body) + body, self.id, subject, incarnation)

    def evict(self, subject: MemberId, incarnation: int, *, prune: bool) -> Eviction:
        """Sign a force-leave."""
        body = encode_eviction(self.id, subject, incarnation, prune)
        return Eviction(self.sign(body) + body, self.id, subject, incarnation, prune)

    def revoke(self, subject: MemberId, version: int, *, revoked: bool) -> Revocation:
        """Sign a revocation or a reinstatement."""
        key = self.node.profile.public_key
        body = encode_revocation(self.id, key, subject, version, revoked)
        return Revocation(self.sign(body) + body, self.id, key, subject, version, revoked)

    def change_keys(self, step: KeyStep, version: int, key: bytes, *, rotates: bool = False) -> KeyChange:
        """Sign a cluster key change, which carries the key for ADD and the key's ID otherwise."""
        public_key = self.node.profile.public_key
        body = encode_key_change(self.id, public_key, step, version, key, rotates=rotates)
        change = decode_statement(self.sign(body) + body)
        if not isinstance(change, KeyChange):
            raise MalformedMessage("not a key change")
        return change

    def fact(self, key: bytes, version: int, value: bytes, *, owner: MemberId | None = None) -> Fact:
        """Sign a fact of this identity, or forge one for another."""
        body = encode_fact(owner or self.id, key, version, value)
        return Fact(self.sign(body) + body, owner or self.id, key, version, value)


def own_signer(world: World, node: Node) -> Signer:
    """Return the attacker's own identity, which its engine signs with too."""
    local = node.engine.local
    sign = world.transport.signer(node.key)
    return Signer(node, sign, local.profile.name, node.address, local.incarnation, local.profile.start)


def made_up_signer(
    world: World,
    attacker: Node,
    serial: int,
    *,
    name: str | None = None,
    address: Address | None = None,
    created_ms: int | None = None,
) -> Signer:
    """Create a fake identity with any name, address and creation time. `serial` must be unique in this world."""
    number = MADE_UP_FIRST + serial
    made_ms = EPOCH_MS + int(world.now * 1000) if created_ms is None else created_ms
    id, public_key, key = world.transport.make_identity(number, made_ms)
    world.signatures.add_key(id, key)
    chosen = name or f"made-up-{serial}"
    where = address or attacker.address
    incarnation = EPOCH_MS + int(world.now * 1000)
    profile = replace(attacker.profile, id=id, public_key=public_key, name=chosen, address=where, start=serial)
    shape = replace(
        attacker, index=number, id=id, key=key, name=chosen, address=where, profile=profile, disk=Disk(), sent=0
    )
    world.transport.start_process(shape, incarnation)
    return Signer(shape, world.transport.signer(key), chosen, where, incarnation, serial)


def record_body(
    id: MemberId,
    public_key: bytes,
    name: str,
    address: Address,
    incarnation: int,
    *,
    has_left: bool,
    start: int,
    tags: dict[str, str],
    license_id: str,
) -> bytes:
    """Encode a record as the simulated nodes do."""
    return encode_record(
        id=id,
        public_key=public_key,
        name=name,
        address=address,
        incarnation=incarnation,
        has_left=has_left,
        process=Process(incarnation, start),
        twin=0,
        protocol_range=(1, 1, 1),
        version="sim",
        license_id=license_id,
        display_name="",
        tags=tags,
    )


def read_record(raw: bytes) -> Record:
    """Decode a record.

    Raises:
        MalformedMessage: the bytes are not a record.
    """
    record = decode_statement(raw)
    if not isinstance(record, Record):
        raise MalformedMessage("not a record")
    return record


def false_signature(seed: bytes) -> bytes:
    """Return an invalid 64-byte signature."""
    return (seed * SIGNATURE_SIZE)[:SIGNATURE_SIZE]
