"""Peers that a test can set: satisfies `api.facade.peers.Peers`, and records the calls."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from shoal.api.facade.keys import Rotation
from shoal.api.facade.peers import Departure, PeerView, RevocationView
from shoal.api.http.responses import Problem
from shoal.protocol.address import Address, parse_address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import compose_ulid, format_ulid

CREATED_AT = 1_763_000_000_000
VERSION = 1_763_000_001_234


def peer_id(number: int) -> str:
    """Return the id of a peer; larger numbers are younger."""
    return format_ulid(compose_ulid(CREATED_AT + number, number.to_bytes(10, "big")))


def fake_peer(number: int) -> PeerView:
    """Return a peer, of which 1 is the node itself."""
    return PeerView(
        peer_id(number),
        f"n{number}",
        bytes([number]) * 32,
        number == 1,
        Address("127.0.0.1", 7_946 + number),
        CREATED_AT + number,
    )


class FakePeers:
    """Two peers beside the node; `answer`, if set, refuses the next call."""

    def __init__(self, calls: list[tuple[object, ...]]) -> None:
        self._calls = calls
        self.held = {peer.id: peer for peer in map(fake_peer, (1, 2, 3))}
        self.revoked: dict[str, RevocationView] = {}
        self.refusal: Problem | None = None
        self.changes = 0
        self.listing_count = 0

    @property
    def version(self) -> int:
        """Count changes."""
        return self.changes

    def list(self) -> Iterator[PeerView]:
        """Return all."""
        self.listing_count += 1
        return iter(self.held.values())

    def get(self, id: str) -> PeerView | None:
        """Find one."""
        return self.held.get(id)

    async def add(self, address: str) -> PeerView:
        """Add number 9."""
        try:
            where = parse_address(address)
        except ValueError as error:
            raise InvalidRequest(str(error)) from None
        self._note("add", address)
        peer = self.held[peer_id(9)] = replace(fake_peer(9), address=where)
        return peer

    async def rename(self, id: str, name: str) -> PeerView | None:
        """Name a peer."""
        self._note("rename", id, name)
        if id in self.held:
            self.held[id] = replace(self.held[id], name=name)
        return self.held.get(id)

    async def delete(self, id: str) -> bool:
        """Revoke a peer."""
        if id == peer_id(1):
            raise Problem(422, "CANNOT_DELETE_LOCAL", "this is the local peer: use /v1/peers/self")
        if id not in self.held:
            return False
        self._note("delete", id)
        del self.held[id]
        return True

    async def leave(self, by: str) -> Departure:
        """Leave."""
        self._note("leave peers")
        return Departure(peer_id(1), 7, 1_763_000_000.75)

    def revocations(self) -> tuple[RevocationView, ...]:
        """Return the revocations."""
        return tuple(self.revoked.values())

    async def revoke(self, id: str, *, revoked: bool) -> RevocationView:
        """Revoke or reinstate an id."""
        self._note("revoke", id, revoked)
        revocation = self.revoked[id] = RevocationView(id, revoked, VERSION, peer_id(1))
        return revocation

    async def apply_statement(self, raw: bytes) -> RevocationView:
        """Apply a signed revocation."""
        if not raw:
            raise InvalidRequest("not a signed revocation of this cluster")
        self._note("take", raw)
        return RevocationView(peer_id(3), True, VERSION, peer_id(0))

    async def rotate(self, statements: Sequence[bytes]) -> Rotation:
        """Replace the key."""
        self._note("rotate", *statements)
        return Rotation("0000000c", ("0000000a", "0000000b"), ("0000000d",), ("n6",), ("n7",), ("n8",))

    def _note(self, *call: object) -> None:
        if self.refusal is not None:
            refusal, self.refusal = self.refusal, None
            raise refusal
        self._calls.append(call)
        self.changes += 1
