"""Identities, keyrings and datagram ciphers from fixed bytes, for the tests of security."""

from hashlib import blake2b

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import (
    DatagramCipher,
)
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.security.identity import Entropy, Identity, StatementSigner
from shoal.protocol.security.opened import DropReason, Opened
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import ClusterId, MemberId
from shoal.protocol.wire.key_change import KeyChange, KeyStep, derive_key_id, encode_key_change
from shoal.protocol.wire.statement import Process, Record, decode_statement, encode_record

NOW_MS = 1_700_000_000_000


def seeded_entropy(seed: str) -> Entropy:
    """Return a source of bytes that look random and are the same in each run."""
    calls = 0

    def entropy(size: int) -> bytes:
        nonlocal calls
        calls += 1
        blocks = (size + 63) // 64
        return b"".join(blake2b(f"{seed} {calls} {block}".encode()).digest() for block in range(blocks))[:size]

    return entropy


def counting_entropy() -> Entropy:
    """Return a source of the bytes 00 01 02 ... ff 00 ..., continued by each call, as in docs/protocol.md."""
    position = 0

    def entropy(size: int) -> bytes:
        nonlocal position
        taken = bytes((position + offset) % 256 for offset in range(size))
        position += size
        return taken

    return entropy


def make_keyring(seed: str = "cluster") -> Keyring:
    """Return a keyring with one key."""
    return Keyring.generate(NOW_MS, seeded_entropy(seed))


def make_identity(seed: str) -> Identity:
    """Return a node's identity."""
    return Identity.generate(NOW_MS, seeded_entropy(seed))


def make_record(identity: Identity, cluster_id: ClusterId, name: str = "n1", padding: int = 0) -> Record:
    """Return a signed record of the identity; `padding` bytes of tag make it larger."""
    tags = {"dc": "dc1", "region": "global"} | ({"x": "x" * padding} if padding else {})
    body = encode_record(
        id=identity.id,
        public_key=identity.public_key,
        name=name,
        address=Address("127.0.0.1", 7946),
        incarnation=NOW_MS,
        has_left=False,
        process=Process(NOW_MS, 1),
        twin=0,
        protocol_range=(1, 1, 1),
        version="0.1.0",
        license_id="",
        display_name="",
        tags=tags,
    )
    record = decode_statement(StatementSigner(identity, cluster_id).sign(body) + body)
    assert isinstance(record, Record)
    return record


class Node:
    """A node of the datagram tests: identity, keyring, known keys, verifier, cipher and record."""

    def __init__(self, seed: str, keyring: Keyring | None = None, start: int = NOW_MS) -> None:
        self.seed = seed
        self.identity = make_identity(seed)
        self.keyring = keyring or make_keyring()
        self.keys: dict[MemberId, bytes] = {self.identity.id: self.identity.public_key}
        self.record = make_record(self.identity, self.keyring.cluster_id, seed)
        self.revoked: set[MemberId] = set()
        self.held_back: set[MemberId] = set()
        self.restart(start)

    def restart(self, start: int) -> None:
        """Restart the node: its memory is lost, and the keys of others stay known."""
        self.verifier = Verifier(self.keyring.cluster_id, self.keys.get)
        self.gate = DatagramCipher(
            self.identity,
            self.keyring,
            self.verifier,
            start,
            seeded_entropy(f"{self.seed} {start}"),
            self.keys.get,
            self.revoked.__contains__,
            lambda introduction: introduction.id in self.held_back,
        )

    @property
    def id(self) -> MemberId:
        """The node's id."""
        return self.identity.id

    def seal(self, peer: Node, payload: bytes = b"payload") -> bytes:
        """Encrypt a payload for a peer."""
        return self.gate.seal(peer.id, peer.identity.public_key, payload, self.record.raw)

    def learn(self, *others: Node) -> None:
        """Add the others' keys, as after a join."""
        for other in others:
            self.keys[other.id] = other.identity.public_key


def make_pair() -> tuple[Node, Node]:
    """Return two nodes of one cluster that have answered each other."""
    one, other = Node("one"), Node("other")
    one.learn(other)
    other.learn(one)
    other.gate.open(0.0, one.seal(other))
    one.gate.open(0.0, other.seal(one))
    other.gate.open(0.0, one.seal(other))
    return one, other


def own_hello(name: str, purpose: Purpose | None = None, versions: tuple[int, int] = (1, 1)) -> OwnHello:
    """Return a node's own part of a handshake."""
    return OwnHello(name, "", Address("127.0.0.1", 7946), Process(NOW_MS, 1), purpose, versions)


def make_initiator(seed: str = "one", keyring: Keyring | None = None, expected_id: MemberId | None = None) -> Initiator:
    """Return the side that dials, with the purpose to join."""
    return Initiator(
        make_identity(seed),
        keyring or make_keyring(),
        own_hello(seed, Purpose.JOIN),
        seeded_entropy(f"{seed} dials"),
        expected_id,
    )


def make_responder(seed: str = "other", keyring: Keyring | None = None) -> Responder:
    """Return the side that is dialed."""
    return Responder(make_identity(seed), keyring or make_keyring(), own_hello(seed), seeded_entropy(f"{seed} answers"))


def sign_change(
    keyring: Keyring, step: KeyStep, key: bytes, version: int, by: str = "operator", *, rotates: bool = False
) -> KeyChange:
    """Sign a change of a cluster's keys: of a key for ADD, and otherwise of its id."""
    identity = make_identity(by)
    body = encode_key_change(identity.id, identity.public_key, step, version, key, rotates=rotates)
    change = decode_statement(StatementSigner(identity, keyring.cluster_id).sign(body) + body)
    assert isinstance(change, KeyChange)
    return change


def change_keys(keyring: Keyring, change: KeyChange, members: frozenset[MemberId] = frozenset()) -> bool:
    """Merge a change of a member that has been known for a day."""
    return keyring.merge_change(change, lambda _: 86_400.0, members)


def add_key(keyring: Keyring, key: bytes, now_ms: int) -> bytes:
    """Add a key as an operator does; return its id."""
    change_keys(keyring, sign_change(keyring, KeyStep.ADD, key, keyring.plan_add(key, now_ms)))
    return derive_key_id(key)


def use_key(keyring: Keyring, key_id: bytes, now_ms: int) -> None:
    """Put a key in use as an operator does."""
    change_keys(keyring, sign_change(keyring, KeyStep.USE, key_id, keyring.plan_use(key_id, now_ms)))


def retire_key(keyring: Keyring, key_id: bytes, now_ms: int) -> None:
    """Retire a key as an operator does."""
    change_keys(keyring, sign_change(keyring, KeyStep.RETIRE, key_id, keyring.plan_retire(key_id, now_ms)))


def opened(node: Node, datagram: bytes, now: float = 0.0) -> Opened:
    """Return the opened datagram; fail if it is dropped."""
    found = node.gate.open(now, datagram)
    assert isinstance(found, Opened), found
    return found


def reason(node: Node, datagram: bytes, now: float = 0.0) -> DropReason:
    """Return why a datagram is dropped; fail if it opens."""
    found = node.gate.open(now, datagram)
    assert isinstance(found, DropReason), found
    return found
