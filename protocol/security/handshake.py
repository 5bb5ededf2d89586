"""The handshake of a stream, without I/O: two state machines that make a channel or fail with a reason.

initiator                                responder
hello (clear, and sealed under the cluster keys)  ->
                                              <-  hello, and its proof
its proof                                         ->
accept or refuse                         <->  accept or refuse

A proof is a signature over the whole transcript (both hellos), under the label of the signer's role. It, and what
follows, is sealed with session keys, one per direction, made of the ephemeral keys, the cluster key and the transcript:
so a replayed hello brings an answer that its sender cannot read, and later theft of any lasting key opens no stream of
the past.

Both sides check in this order: key, version, cluster, signature (here), then revoked, license, limit and name
(outside): a machine stops in `DECIDING` with `peer` filled in and waits for `accept` or `refuse`.

Anybody can refuse in clear, and can repeat a hello that was recorded. What an initiator concludes from the sealed part
of a responder's hello counts only once a frame under the session keys has followed: that takes the cluster key, and the
ephemeral one of this very hello.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Mapping
from hashlib import blake2b
from typing import ClassVar

from nacl.bindings import crypto_scalarmult, crypto_scalarmult_base
from nacl.exceptions import CryptoError

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.aead import KEY_SIZE
from shoal.protocol.security.channel import Channel, FrameOpener, FrameSealer, FrameType
from shoal.protocol.security.handshake_failure import (
    HandshakeFailed,
    HandshakeRefused,
    NoCommonVersion,
    SelfConnection,
    WrongPeer,
)
from shoal.protocol.security.handshake_state import (
    INITIATOR_TABLE,
    OWN_ACTS,
    RESPONDER_TABLE,
    HandshakeEvent,
    HandshakeState,
    Table,
)
from shoal.protocol.security.hello import (
    HELLO_SIZE_MAX,
    TYPE_INITIATOR,
    TYPE_RESPONDER,
    OwnHello,
    PeerHello,
    SealedHello,
    choose_key,
    choose_version,
    encode_hello,
    encode_refusal,
    open_hello,
    read_clear,
    read_refusal,
)
from shoal.protocol.security.identity import Entropy, Identity, commits, exchange_key
from shoal.protocol.security.key_source import KeySource
from shoal.protocol.security.verifier import is_signed
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.framing import LENGTH_SIZE, FrameBuffer, encode_frame
from shoal.protocol.wire.statement import SIGNATURE_SIZE

_TRANSCRIPT_PERSON = b"shoal-transcript"
_SESSION_PERSONS = (b"shoal-stream-i2r", b"shoal-stream-r2i")
_PROOF_LABELS = (b"shoal handshake 1 initiator\x00", b"shoal handshake 1 responder\x00")


_HEARD = {
    FrameType.PROOF: HandshakeEvent.HEAR_PROOF,
    FrameType.ACCEPT: HandshakeEvent.HEAR_ACCEPT,
    FrameType.REFUSE: HandshakeEvent.HEAR_REFUSE,
}
_DEAF = frozenset({HandshakeState.IDLE, HandshakeState.ESTABLISHED, HandshakeState.FAILED})
_REASONS = frozenset(refusal.value for refusal in Refusal)
_LATER_REASON = re.compile(r"[a-z_]{1,32}")


class _Side(ABC):
    """What both sides of a handshake share."""

    _table: ClassVar[Table]
    _role: ClassVar[int]
    """0 initiator, 1 responder: which label and which session key is ours."""

    def __init__(
        self, identity: Identity, keyring: KeySource, hello: OwnHello, entropy: Entropy, state: HandshakeState
    ) -> None:
        self._identity = identity
        self._keyring = keyring
        self._hello = hello
        self._entropy = entropy
        self._ephemeral_secret = entropy(KEY_SIZE)
        self._ephemeral = crypto_scalarmult_base(self._ephemeral_secret)
        self._buffer = FrameBuffer(HELLO_SIZE_MAX)
        self._own_frame = b""
        self._transcript = b""
        self._sealer: FrameSealer | None = None
        self._opener: FrameOpener | None = None
        self.state = state
        self.peer: PeerHello | None = None
        """Who the peer is; proven from `DECIDING` on, None before."""
        self.channel: Channel | None = None
        """The stream, once established."""
        self.key_id = b""
        """Id of the cluster key that seals the stream, once both hellos are there."""
        self._claimed: PeerHello | None = None

    def receive(self, data: bytes) -> bytes:
        """Feed bytes off the stream; return the bytes to send.

        Raises:
            MalformedMessage: the peer does not speak this protocol, or broke it.
            HandshakeRefused: by the peer, or by us; `reply` is to be sent first.
            SelfConnection: the peer is this very process.
            WrongPeer: an initiator met another member than the expected one.
            InvalidRequest: before `start`, or after the handshake ended: from then on the bytes are the channel's.
        """
        if self.state in _DEAF:
            raise InvalidRequest(f"a handshake that is {self.state.name.lower()} takes no bytes")
        self._buffer.append(data)
        reply = b""
        try:
            while self.state not in _DEAF and (frame := self._buffer.next_frame()) is not None:
                reply += self._take(frame)
        except MalformedMessage:
            self._fail()
            raise
        except HandshakeFailed as failed:
            self._fail()
            failed.reply = reply + failed.reply
            raise
        return reply

    def accept(self) -> bytes:
        """Accept the peer; return the bytes to send.

        Raises:
            InvalidRequest: there is nothing to decide in this state.
        """
        self._step(HandshakeEvent.ACCEPT)
        frame = self._seal(FrameType.ACCEPT)
        self._open_channel()
        return frame

    def refuse(self, reason: Refusal) -> bytes:
        """Refuse the peer; return the bytes to send before the stream is closed.

        Raises:
            InvalidRequest: there is nothing to decide in this state.
        """
        self._step(HandshakeEvent.REFUSE)
        return self._seal(FrameType.REFUSE, reason.value.encode())

    # --- inside ---------------------------------------------------------------------------------

    def _step(self, event: HandshakeEvent) -> None:
        """Go to the next state by the table; stay when there is none."""
        state = self._table.get((self.state, event))
        if state is not None:
            self.state = state
        elif event in OWN_ACTS:
            raise InvalidRequest(f"{event.name.lower()}: not while the handshake is {self.state.name.lower()}")
        else:
            raise MalformedMessage(f"{event.name.lower()}: not while the handshake is {self.state.name.lower()}")

    def _fail(self) -> None:
        if self.state is not HandshakeState.FAILED:
            self._step(HandshakeEvent.FAULT)

    def _take(self, frame: bytes) -> bytes:
        """Handle one frame of the peer's."""
        if self._opener is None:
            return self._take_clear(frame)
        kind, text = self._opener.open(frame)
        self._check_claim()
        event = _HEARD.get(kind)
        if event is None:
            raise MalformedMessage(f"a frame of type {kind.name} before the handshake was over")
        self._step(event)
        if kind is FrameType.PROOF:
            self._check_proof(text)
            return self._after_proof()
        if kind is FrameType.REFUSE:
            raise _read_refusal(text)
        if text:
            raise MalformedMessage("an accept with something in it")
        self._open_channel()
        return b""

    @abstractmethod
    def _take_clear(self, frame: bytes) -> bytes:
        """Handle a frame before there are session keys; return the answer."""

    @abstractmethod
    def _check_claim(self) -> None:
        """Refuse the peer for its hello, where only a sealed frame shows that the hello is its own."""

    @abstractmethod
    def _after_proof(self) -> bytes:
        """Check the peer once its proof was found good; return the answer."""

    def _seal(self, kind: FrameType, text: bytes = b"") -> bytes:
        if self._sealer is None:
            raise InvalidRequest("nothing can be sealed before both hellos are there")
        return self._sealer.seal(kind, text)

    def _send_hello(self, kind: int, keys: Mapping[bytes, bytes]) -> bytes:
        self._own_frame = encode_hello(
            kind, self._hello, self._identity, self._keyring.cluster_id, keys, self._ephemeral, self._entropy
        )
        return encode_frame(self._own_frame)

    def _bind(self, hello: SealedHello, peer_frame: bytes, key_id: bytes, cluster_key: bytes) -> None:
        """Make transcript and session keys of both hellos."""
        self.key_id = key_id
        frames = (peer_frame, self._own_frame) if self._role else (self._own_frame, peer_frame)
        text = b"".join(len(frame).to_bytes(LENGTH_SIZE, "big") + frame for frame in frames)
        self._transcript = blake2b(text, person=_TRANSCRIPT_PERSON).digest()
        try:
            shared = crypto_scalarmult(self._ephemeral_secret, hello.ephemeral)
        except CryptoError:
            raise MalformedMessage("the ephemeral key is no point that libsodium accepts") from None
        keys = [
            blake2b(shared + self._transcript, key=cluster_key, person=person, digest_size=KEY_SIZE).digest()
            for person in _SESSION_PERSONS
        ]
        self._sealer = FrameSealer(keys[self._role])
        self._opener = FrameOpener(keys[1 - self._role])

    def _met_own_id(self, peer: PeerHello, reply: bytes = b"") -> HandshakeFailed:
        """Make what ends a handshake with this very process, or with another one that has its identity."""
        if peer.process.start == self._hello.process.start:
            return SelfConnection(reply)
        return HandshakeRefused(Refusal.ID_IN_USE, by_peer=self._role == 0, reply=reply)  # who dialled is the newcomer

    def _prove(self) -> bytes:
        """Return the frame that proves who we are."""
        return self._seal(FrameType.PROOF, self._identity.sign(self._proof_text(self._role)))

    def _proof_text(self, role: int) -> bytes:
        return _PROOF_LABELS[role] + self._keyring.cluster_id + self._transcript

    def _check_proof(self, signature: bytes) -> None:
        """Check the peer's signature, which proves that `peer` is who it claims to be."""
        peer = self._claimed
        if peer is None or len(signature) != SIGNATURE_SIZE:
            raise MalformedMessage(f"a proof of {len(signature)} bytes, not {SIGNATURE_SIZE}")
        exchange_key(peer.public_key)
        text = self._proof_text(1 - self._role)
        if not (commits(peer.id, peer.public_key) and is_signed(signature, text, peer.public_key)):
            reply = self._seal(FrameType.REFUSE, Refusal.BAD_SIGNATURE.value.encode())
            raise HandshakeRefused(Refusal.BAD_SIGNATURE, by_peer=False, reply=reply)
        self.peer = peer

    def _open_channel(self) -> None:
        if self.state is HandshakeState.ESTABLISHED and self._sealer is not None and self._opener is not None:
            self.channel = Channel(self._sealer, self._opener, self._buffer.pop_remainder())


class Initiator(_Side):
    """The side that dialled."""

    _table = INITIATOR_TABLE
    _role = 0

    def __init__(
        self,
        identity: Identity,
        keyring: KeySource,
        hello: OwnHello,
        entropy: Entropy,
        expected_id: MemberId | None = None,
    ) -> None:
        """Prepare a handshake; `hello` names a purpose, `expected_id` the member that has to answer."""
        if hello.purpose is None:
            raise InvalidRequest("an initiator says what it opens the stream for")
        super().__init__(identity, keyring, hello, entropy, HandshakeState.IDLE)
        self._expected_id = expected_id
        self._keys: dict[bytes, bytes] = {}
        """Those under which the hello can be read, by id."""

    def start(self) -> bytes:
        """Return the first bytes to send.

        Raises:
            InvalidRequest: it was started before.
        """
        self._step(HandshakeEvent.START)
        self._keys = self._keyring.keys_for(self._expected_id)
        return self._send_hello(TYPE_INITIATOR, self._keys)

    def _take_clear(self, frame: bytes) -> bytes:
        refusal = read_refusal(frame)
        if refusal is not None:
            self._step(HandshakeEvent.HEAR_CLEAR_REFUSAL)
            reason, versions = refusal
            own = self._hello.versions
            if versions is not None and (versions[1] < own[0] or own[1] < versions[0]):  # anybody can send this frame
                raise NoCommonVersion(own, versions, by_peer=True)
            raise HandshakeRefused(reason, by_peer=True)
        if frame == self._own_frame:
            raise SelfConnection(mirrored=True)
        hello = read_clear(frame, TYPE_RESPONDER)
        if hello.ephemeral == self._ephemeral:
            raise SelfConnection(mirrored=True)
        self._step(HandshakeEvent.HEAR_HELLO)
        chosen = choose_key(hello, self._keys)
        if chosen is None:
            raise HandshakeRefused(Refusal.UNKNOWN_KEY, by_peer=False)
        version = choose_version(hello, self._hello.versions)
        if version is None:
            raise NoCommonVersion(self._hello.versions, hello.versions, by_peer=False)
        peer = open_hello(hello, *chosen, version)
        if peer is None:
            raise MalformedMessage("the responder's hello does not open: changed on the way")
        self._claimed = peer
        self._bind(hello, frame, *chosen)
        return b""

    def _check_claim(self) -> None:
        claimed = self._claimed
        if claimed is not None and claimed.cluster_id != self._keyring.cluster_id:
            raise HandshakeRefused(Refusal.CLUSTER_MISMATCH, by_peer=False)
        if claimed is not None and claimed.id == self._identity.id:
            raise self._met_own_id(claimed)

    def _after_proof(self) -> bytes:
        if self._expected_id is not None and self.peer is not None and self.peer.id != self._expected_id:
            raise WrongPeer(self._expected_id, self.peer)
        return self._prove()


class Responder(_Side):
    """The side that was dialled; before a hello opened under a cluster key it reveals nothing of itself."""

    _table = RESPONDER_TABLE
    _role = 1

    def __init__(self, identity: Identity, keyring: KeySource, hello: OwnHello, entropy: Entropy) -> None:
        """Wait for a hello."""
        super().__init__(identity, keyring, hello, entropy, HandshakeState.HELLO_AWAITED)

    def _take_clear(self, frame: bytes) -> bytes:
        hello = read_clear(frame, TYPE_INITIATOR)
        self._step(HandshakeEvent.HEAR_HELLO)
        chosen = choose_key(hello, self._keyring.all_keys())
        if chosen is None:
            raise _refused_in_clear(Refusal.UNKNOWN_KEY)
        version = choose_version(hello, self._hello.versions)
        if version is None:
            own = self._hello.versions
            reply = encode_frame(encode_refusal(Refusal.VERSION, own))
            raise NoCommonVersion(own, hello.versions, by_peer=False, reply=reply)
        key_id, cluster_key = chosen
        peer = open_hello(hello, key_id, cluster_key, version)
        if peer is None or self._keyring.key_for(key_id, peer.id) is None:  # a retired key admits former members alone
            raise _refused_in_clear(Refusal.UNKNOWN_KEY)
        answer = self._send_hello(TYPE_RESPONDER, {key_id: cluster_key})
        self._bind(hello, frame, key_id, cluster_key)
        if peer.cluster_id != self._keyring.cluster_id:  # our hello shows the initiator the same
            refusal = self._seal(FrameType.REFUSE, Refusal.CLUSTER_MISMATCH.value.encode())
            raise HandshakeRefused(Refusal.CLUSTER_MISMATCH, by_peer=False, reply=answer + refusal)
        if peer.id == self._identity.id:  # and here that it met itself, or its twin
            raise self._met_own_id(peer, answer + self._seal(FrameType.REFUSE, Refusal.ID_IN_USE.value.encode()))
        self._claimed = peer
        return answer + self._prove()

    def _check_claim(self) -> None:
        """Do nothing: the hello was checked when it came, and its sender learns no more than it knows."""

    def _after_proof(self) -> bytes:
        return b""


def _refused_in_clear(reason: Refusal) -> HandshakeRefused:
    return HandshakeRefused(reason, by_peer=False, reply=encode_frame(encode_refusal(reason)))


def _read_refusal(text: bytes) -> HandshakeRefused:
    """Return the refusal that a peer sent under the seal.

    Raises:
        MalformedMessage: its reason is no word of small letters.
    """
    word = text.decode("ascii", "replace")
    if word in _REASONS:
        return HandshakeRefused(Refusal(word), by_peer=True)
    if not _LATER_REASON.fullmatch(word):
        raise MalformedMessage("a refusal without a reason")
    sentence = f"the peer refuses this node for a reason that only later versions know: {word}"
    return HandshakeRefused(Refusal.VERSION, by_peer=True, sentence=sentence)
