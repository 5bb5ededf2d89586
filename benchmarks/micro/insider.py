"""A malicious member that has the cluster key and sends a node the largest inputs allowed.

The inputs are real bytes. Decoding, signature checks and the engine's response all happen in one loop iteration.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count

from shoal.benchmarks.micro.material import NOW_MS, Author, make_author, read_as
from shoal.benchmarks.micro.roster import receive_claims
from shoal.benchmarks.micro.subjects.fact import sign as sign_fact
from shoal.benchmarks.micro.subjects.sync import SyncSide, make_side
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import PAYLOAD_MAX
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.members.fact_store import FACTS_MAX, FACTS_TOTAL_MAX
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import WATERMARK_KEY, Fact, encode_fact
from shoal.protocol.wire.key_change import KeyChange, KeyStep, encode_key_change
from shoal.protocol.wire.message import Claim, Message, Packet, StreamMessage, SyncClaims, SyncRoot
from shoal.protocol.wire.packet import PACKET_ITEM_MAX, decode_packet, encode_packet
from shoal.protocol.wire.statement import SIGNATURE_SIZE, Statement, decode_statement, encode_revocation
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from shoal.protocol.wire.sync import CLAIMS_MAX, CLAIMS_SIZE_MAX

NO_DIGEST = bytes(16)
ROOT = SyncRoot(NO_DIGEST, NO_DIGEST)
"""A hash that matches no real view or keyring."""

Turn = Callable[[], list[Effect]]


@dataclass(slots=True)
class Insider:
    """A node that knows many members and one fact from each. One of the members is malicious."""

    keyring: Keyring
    authors: list[Author]
    side: SyncSide = field(init=False)
    strangers: Iterator[int] = field(init=False)
    stream: int = 0
    """The most recently opened stream."""

    def __post_init__(self) -> None:
        self.side = make_side(self.keyring, self.authors[0])
        self.strangers = count(len(self.authors))
        receive_claims(self.side.engine, self.peer, [author.claim() for author in self.authors])
        for author in self.authors:
            self.side.engine.membership.facts.merge(sign_fact(author, 0, signed=False))

    @property
    def peer(self) -> Author:
        """The member that sends every input."""
        return self.authors[1]

    def stranger(self) -> Author:
        """Create an identity that the node does not know."""
        return make_author(self.keyring, next(self.strangers))

    def receive_datagram(self, messages: Iterable[Message] = (), claims: Iterable[Claim] = ()) -> Turn:
        """Handle a datagram filled to capacity."""
        packet = Packet()
        for message in messages:
            wider = Packet((*packet.messages, message))
            if len(wider.messages) > PACKET_ITEM_MAX or len(encode_packet(wider)) > PAYLOAD_MAX:
                break
            packet = wider
        for claim in claims:
            wider = Packet(packet.messages, (*packet.claims, claim))
            if len(encode_packet(wider)) > PAYLOAD_MAX:
                break
            packet = wider
        payload, side = encode_packet(packet), self.side

        def turn() -> list[Effect]:
            read = decode_packet(payload, side.verifier.open_statement)
            return side.engine.handle_packet(0.0, self.peer.id, read)

        return turn

    def read(self, message: StreamMessage, *before: StreamMessage) -> Turn:
        """Handle a message on a sync that the peer opened, after any preceding messages."""
        engine = self.side.engine
        self.stream = stream = engine.new_stream()
        engine.handle_stream_opened(0.0, stream, self.peer.id, Purpose.SYNC)
        for earlier in before:
            engine.handle_stream_message(0.0, stream, earlier)
        data = encode_stream_message(message)

        def turn() -> list[Effect]:
            return engine.handle_stream_message(
                0.0, stream, decode_stream_message(data, self.side.verifier.open_statement)
            )

        return turn

    def sync(self, claims: Iterable[Claim]) -> Turn:
        """Handle a sync message with the maximum number of claims."""
        part: list[Claim] = []
        room = CLAIMS_SIZE_MAX
        for claim in claims:
            room -= encoded_claim_size(claim)
            if room < 0 or len(part) == CLAIMS_MAX:
                break
            part.append(claim)
        return self.read(SyncClaims(tuple(part), (), (), last=True), ROOT)

    # --- what is claimed ------------------------------------------------------------------------

    def newcomers(self) -> Iterator[Claim]:
        """Yield an endless sequence of new members."""
        while True:
            yield self.stranger().claim()

    def accusations(self) -> Iterator[Claim]:
        """Yield an accusation of every member by every member, as a Sybil attacker could."""
        for accuser in self.authors[1:]:
            for subject in self.authors[2:]:
                if subject is not accuser:
                    yield Claim(accuser.accuse(subject.id))

    def revocations(self) -> Iterator[Claim]:
        """Yield revocations of unknown identities."""
        while True:
            yield Claim(self.revoke(self.stranger()))

    def facts(self) -> Iterator[Claim]:
        """Yield minimal facts signed by the peer."""
        for number in count(1):
            yield Claim(self.sign(encode_fact(self.peer.id, b"%d" % number, NOW_MS, b"x")))

    def fill(self, owner_count: int = FACTS_TOTAL_MAX // FACTS_MAX) -> list[Author]:
        """Fill the fact store to capacity, and return the identities that own the facts."""
        owners = self.authors[2 : 2 + owner_count]
        for owner in owners:
            for number in range(FACTS_TOTAL_MAX // owner_count):
                body = encode_fact(owner.id, b"%d" % number, NOW_MS, b"x")
                self.side.engine.membership.facts.merge(read_as(Fact, bytes(SIGNATURE_SIZE) + body))
        return owners

    def ends(self, *, by_watermark: bool, owner_count: int = FACTS_TOTAL_MAX // FACTS_MAX) -> Iterator[Claim]:
        """Fill the fact store, then delete all facts at once with watermarks or by revoking their owners."""
        for owner in self.fill(owner_count):
            body = encode_fact(owner.id, WATERMARK_KEY, NOW_MS + 1, b"")
            yield Claim(read_as(Fact, owner.signer.sign(body) + body) if by_watermark else self.revoke(owner))

    def key_changes(self) -> Iterator[KeyChange]:
        """Add keys."""
        for number in count(1):
            key = number.to_bytes(32, "big")
            body = encode_key_change(
                self.peer.id, self.peer.identity.public_key, KeyStep.ADD, NOW_MS, key, rotates=False
            )
            yield read_as(KeyChange, self.peer.signer.sign(body) + body)

    def revoke(self, subject: Author) -> Statement:
        """Revoke a member."""
        return self.sign(
            encode_revocation(self.peer.id, self.peer.identity.public_key, subject.id, NOW_MS, revoked=True)
        )

    def sign(self, body: bytes) -> Statement:
        """Sign as the peer."""
        return decode_statement(self.peer.signer.sign(body) + body)
