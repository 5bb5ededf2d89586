"""The examples of docs/protocol.md, computed from their inputs.

All randomness is the counting bytes 00 01 02 ..., from the start for each example; all times are 1,700,000,000,000 ms.
Alice's seed is 00 ... 1f, Bob's 20 ... 3f and Carol's 60 ... 7f; their cluster is generated from the counting bytes.
"""

from shoal.protocol.address import Address, PrivateAddress
from shoal.protocol.license.license import issue_license
from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.wire.framing import LENGTH_SIZE, FrameBuffer, encode_frame
from shoal.protocol.wire.key_change import KeyStep, derive_key_id, encode_key_change
from shoal.protocol.wire.link import SPLICE_ANSWER, SPLICE_REQUEST, TICKET_SIZE
from shoal.protocol.wire.statement import CAN_FORWARD, Process, encode_accusation, encode_record
from tests.protocol.security.sample import NOW_MS, add_key, counting_entropy, retire_key, use_key


def identities() -> tuple[Identity, Identity]:
    """Return Alice and Bob."""
    entropy = counting_entropy()
    return Identity.generate(NOW_MS, entropy), Identity.generate(NOW_MS, entropy)


def cluster() -> Keyring:
    """Return their keyring."""
    return Keyring.generate(NOW_MS, counting_entropy())


def record_of(identity: Identity, name: str, host: str | Address, capabilities: int = 0) -> bytes:
    """Return a signed record."""
    body = encode_record(
        id=identity.id,
        public_key=identity.public_key,
        name=name,
        address=host if isinstance(host, Address) else Address(host, 7946),
        incarnation=NOW_MS,
        has_left=False,
        process=Process(NOW_MS, 1),
        twin=0,
        protocol_range=(1, 1, 1),
        version="0.1.0",
        license_id="",
        display_name="",
        tags={"dc": "dc1", "region": "global"},
        capabilities=capabilities,
    )
    return StatementSigner(identity, cluster().cluster_id).sign(body) + body


def identity_examples() -> dict[str, bytes]:
    """Return ids, the identity file and a signed accusation."""
    alice, bob = identities()
    body = encode_accusation(alice.id, bob.id, NOW_MS)
    return {
        "alice-public-key": alice.public_key,
        "alice-id": alice.id,
        "alice-identity": alice.to_bytes(),
        "bob-id": bob.id,
        "cluster-id": cluster().cluster_id,
        "accusation": StatementSigner(alice, cluster().cluster_id).sign(body) + body,
        "record": record_of(alice, "alice", "10.0.0.1"),
    }


def keyring_examples() -> dict[str, bytes]:
    """Return a keyring in the middle of a rotation."""
    keyring = cluster()
    old = keyring.primary
    use_key(keyring, add_key(keyring, bytes(range(0x40, 0x60)), NOW_MS + 1_000), NOW_MS + 2_000)
    file = encode_key_file(keyring).encode()
    retire_key(keyring, old, NOW_MS + 3_000)
    return {
        "key-id": old,
        "key-file": file,
        **key_change_examples(),
        "keyring-digest": keyring.digest,
    }


def key_change_examples() -> dict[str, bytes]:
    """Return Alice's signed changes that add a key for a rotation, put it in use, and retire the old one."""
    alice, _ = identities()
    key = bytes(range(0x40, 0x60))
    signer = StatementSigner(alice, cluster().cluster_id)
    changes = {
        "key-added": (KeyStep.ADD, NOW_MS + 1_000, key),
        "key-used": (KeyStep.USE, NOW_MS + 2_000, derive_key_id(key)),
        "key-retired": (KeyStep.RETIRE, NOW_MS + 3_000, cluster().primary),
    }
    bodies = {
        name: encode_key_change(alice.id, alice.public_key, step, version, value, rotates=True)
        for name, (step, version, value) in changes.items()
    }
    return {name: signer.sign(body) + body for name, body in bodies.items()}


def license_examples() -> dict[str, bytes]:
    """Return an issuer's signing key, and a license that it signed."""
    key = SigningKey.generate(counting_entropy())
    license = issue_license(
        key, license_id="acme", max_nodes=5, issued_at_ms=NOW_MS, expires_at_ms=NOW_MS + 100_000_000_000
    )
    return {
        "signing-key": key.encode_file().encode(),
        "license": license.text.encode(),
        "license-identity": license.identity.encode() + b"\n",
    }


def datagram_examples() -> dict[str, bytes]:
    """Return Alice's first datagram to Bob, and the one after his answer."""
    alice, bob = identities()
    keyring = cluster()
    keys = {alice.id: alice.public_key, bob.id: bob.public_key}

    def gate(identity: Identity) -> DatagramCipher:
        verifier = Verifier(keyring.cluster_id, keys.get)
        return DatagramCipher(identity, keyring, verifier, NOW_MS, counting_entropy(), keys.get)

    from_alice, from_bob = gate(alice), gate(bob)
    alices_record, bobs_record = record_of(alice, "alice", "10.0.0.1"), record_of(bob, "bob", "10.0.0.2")
    introduction = from_alice.seal(bob.id, bob.public_key, b"first words", alices_record)
    from_bob.open(0.0, introduction)
    from_alice.open(0.0, from_bob.seal(alice.id, alice.public_key, b"answer", bobs_record))
    pair = from_alice._session(bob.id, bob.public_key)
    return {
        "introduction": introduction,
        "sealed": from_alice.seal(bob.id, bob.public_key, b"next words", alices_record),
        "pair-key": pair.send_key()[1],
    }


def stream_examples() -> dict[str, bytes]:
    """Return the frames of a handshake in which Alice dials Bob, and of the channel after it."""
    alice, bob = identities()
    hello = OwnHello("alice", "", Address("10.0.0.1", 7946), Process(NOW_MS, 1), Purpose.JOIN)
    answer = OwnHello("bob", "", Address("10.0.0.2", 7946), Process(NOW_MS, 1))
    initiator = Initiator(alice, cluster(), hello, counting_entropy())
    responder = Responder(bob, cluster(), answer, lambda size: bytes(range(0x80, 0x80 + size)))
    first = initiator.start()
    flight = responder.receive(first)
    responder_hello, _ = FrameBuffer().feed(flight)
    cut = LENGTH_SIZE + len(responder_hello)
    proof = initiator.receive(flight)
    responder.receive(proof)
    accept = initiator.accept()
    responder.receive(accept)
    initiator.receive(responder.accept())
    channel = initiator.channel
    if channel is None:
        raise RuntimeError("the example's handshake failed")
    return {
        "initiator-hello": first,
        "responder-hello": flight[:cut],
        "responder-proof": flight[cut:],
        "initiator-proof": proof,
        "initiator-accept": accept,
        "channel-data": channel.seal(b"hello"),
        "channel-close": channel.close(),
    }


def gateway_examples() -> dict[str, bytes]:
    """Return Carol's record and her hello for a link, and how Alice reaches her through Bob."""
    alice, bob = identities()
    carol = Identity.generate(NOW_MS, lambda size: bytes(range(0x60, 0x60 + size)))
    keyring = cluster()
    keys = {one.id: one.public_key for one in (alice, bob, carol)}
    from_alice, from_carol = (
        DatagramCipher(one, keyring, Verifier(keyring.cluster_id, keys.get), NOW_MS, counting_entropy(), keys.get)
        for one in (alice, carol)
    )
    address = PrivateAddress.of(carol.id, Address("192.168.1.20", 7946), (alice.id, bob.id))
    alices_record = record_of(alice, "alice", "10.0.0.1")
    carols_record = record_of(carol, "carol", address, CAN_FORWARD)
    hello = OwnHello("carol", "", address, Process(NOW_MS, 1), Purpose.LINK)

    from_carol.open(0.0, from_alice.seal(carol.id, carol.public_key, b"first words", alices_record))
    from_alice.open(0.0, from_carol.seal(alice.id, alice.public_key, b"answer", carols_record))
    datagram = from_alice.seal(carol.id, carol.public_key, b"next words", alices_record)
    return {
        "dial-only-record": carols_record,
        "link-hello": Initiator(carol, keyring, hello, counting_entropy()).start(),
        "envelope": from_alice.wrap(bob.id, bob.public_key, carol.id, datagram),
        "splice-request": encode_frame(SPLICE_REQUEST + from_alice.wrap(bob.id, bob.public_key, carol.id, None)),
        "splice-answer": encode_frame(SPLICE_ANSWER + bytes(range(TICKET_SIZE))),
    }


def examples() -> dict[str, bytes]:
    """Return all examples by name."""
    files = identity_examples() | keyring_examples() | license_examples()
    return files | datagram_examples() | stream_examples() | gateway_examples()
