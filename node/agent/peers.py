"""`api.facade.peers.PeersView` over `node.cluster`."""

from collections.abc import Awaitable, Iterator, Sequence
from http import HTTPStatus
from typing import TypeVar

from shoal.api.facade.peers import Departure, PeerView, RevocationView, Rotation
from shoal.api.http.responses import Problem
from shoal.node.agent.stored import stored
from shoal.node.cluster.invitation import Invitation
from shoal.node.cluster.revoker import NotActive, NotKept
from shoal.node.node import Node
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.keys.rotation import RotationDone, RotationIncomplete
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId, format_ulid, parse_ulid, ulid_time_ms
from shoal.protocol.wire.statement import Record, Revocation

_CODES = {
    Refusal.LICENSE_MISMATCH: "LICENSE_MISMATCH",
    Refusal.LICENSE_EXPIRED: "LICENSE_EXPIRED",
    Refusal.NODE_LIMIT: "NODE_LIMIT_EXCEEDED",
    Refusal.NAME_IN_USE: "NAME_IN_USE",
    Refusal.ID_IN_USE: "ID_IN_USE",
}
"""Codes of the refusals that a program may act upon; all others are HANDSHAKE_FAILED."""

T = TypeVar("T")


class AgentPeers:
    """The peers of one node."""

    def __init__(self, node: Node) -> None:
        self._node = node

    # --- looking --------------------------------------------------------------------------------

    @property
    def version(self) -> tuple[int, int]:
        """The node's generation, and the version of its display names."""
        return self._node.generation, self._node.peer_names.version

    def list(self) -> Iterator[PeerView]:
        """Yield every peer by id, each as it is by then."""
        members = map(self._node.membership.get, [member.id for member in self._node.members()])
        return (self._peer(member) for member in members if member is not None and self._counts(member))

    def get(self, id: str) -> PeerView | None:
        """Find a peer."""
        member = self._find(id)
        return None if member is None else self._peer(member)

    def _find(self, id: str) -> Member | None:
        member_id = _parse(id)
        member = None if member_id is None else self._node.membership.get(member_id)
        return member if member is not None and self._counts(member) else None

    def _counts(self, member: Member) -> bool:
        """Return whether a member is a peer: it has not left, or is this node itself."""
        return member.status is not Status.LEFT or member.id == self._node.local.id

    def _gone(self, record: Record) -> PeerView:
        """Return a peer as it was, where another request revoked it before this one was answered."""
        name = record.display_name or record.name
        return PeerView(format_ulid(record.id), name, record.public_key, False, record.address, ulid_time_ms(record.id))

    def _peer(self, member: Member) -> PeerView:
        return PeerView(
            id=format_ulid(member.id),
            name=self._node.peer_names.shown(member),
            public_key=member.record.public_key,
            is_local=member.id == self._node.local.id,
            address=member.address,
            created_at_ms=ulid_time_ms(member.id),
        )

    # --- changing -------------------------------------------------------------------------------

    async def add(self, address: str) -> PeerView:
        """Bring the peer at an address into the cluster."""
        invitation = await _with_refusals(self._node.inviter.invite(address))
        if invitation.peer is None:
            raise _refused(address, invitation)
        if invitation.was_member:
            raise Problem(HTTPStatus.CONFLICT, "ALREADY_EXISTS", f"the peer at {address} is in the cluster already")
        peer = self.get(format_ulid(invitation.peer))
        if peer is not None:
            return peer
        if invitation.record is None:
            raise _refused(address, self._node.inviter.unseated("it joined, and left again at once"))
        return self._gone(invitation.record)

    async def rename(self, id: str, name: str) -> PeerView | None:
        """Set the display name by which this node shows a peer, or its own."""
        member = self._find(id)
        if member is None:
            return None
        return self.get(id) if await stored(self._node.peer_names.change(member.id, name)) else None

    async def delete(self, id: str) -> bool:
        """Revoke a peer in the whole cluster."""
        member_id = _parse(id)
        if member_id is None or (self._find(id) is None and not self._node.is_leaving):  # who has left lists nobody
            return False
        if member_id == self._node.local.id:
            raise Problem(
                HTTPStatus.UNPROCESSABLE_ENTITY,
                "CANNOT_DELETE_LOCAL",
                "this is the local peer: use DELETE /v1/peers/self",
            )
        return await _with_refusals(self._node.revoker.delete(member_id))

    async def leave(self, by: str) -> Departure:
        """Leave the cluster; the process stays."""
        await stored(self._node.leave(stay=True, why=by))
        local = self._node.local
        return Departure(format_ulid(local.id), local.record.incarnation, self._node.unix_time(local.since))

    # --- revocations ----------------------------------------------------------------------------

    def revocations(self) -> Sequence[RevocationView]:
        """Return the revocations and reinstatements."""
        return [_revocation_view(revocation) for revocation in self._node.membership.revocations.listing()]

    async def revoke(self, id: str, *, revoked: bool) -> RevocationView:
        """Revoke an id, listed or not, or reinstate it."""
        member_id = _parse(id)
        if member_id is None:
            raise InvalidRequest("this is no id: 26 letters, as `shoal peers list` shows them")
        return _revocation_view(await _with_refusals(self._node.revoker.revoke(member_id, revoked=revoked)))

    async def apply_statement(self, raw: bytes) -> RevocationView:
        """Apply a revocation that was signed elsewhere."""
        held = await _with_refusals(self._node.revoker.apply_statement(raw))
        if held.raw != raw:
            raise InvalidRequest(f"the revocation is older than what is held about {format_ulid(held.subject)}")
        return _revocation_view(held)

    async def rotate(self, statements: Sequence[bytes]) -> Rotation:
        """Replace the cluster key, and keep the new one from revoked nodes."""
        keyring = self._node.keyring

        async def act() -> RotationDone:
            self._node.revoker.check_active()
            return await keyring.rotate([keyring.open_change(raw) for raw in statements])

        done = await _with_refusals(act())
        retired = tuple(key_id.hex() for key_id in done.retired)
        added = tuple(key_id.hex() for key_id in done.added)
        return Rotation(done.key_id.hex(), retired, added, *map(self._names, (done.missing, done.away, done.left_out)))

    def _names(self, ids: Sequence[MemberId]) -> tuple[str, ...]:
        membership = self._node.membership
        members = [membership.get(id) for id in ids]
        return tuple(membership.shown_name(member) for member in members if member is not None)


async def _with_refusals(act: Awaitable[T]) -> T:
    """Await a change of the peers, and raise its refusals as those of the Peers API."""
    try:
        return await stored(act)
    except NotActive as error:
        raise Problem(HTTPStatus.CONFLICT, "NOT_ACTIVE", str(error)) from None
    except NotKept as error:
        raise Problem(HTTPStatus.INSUFFICIENT_STORAGE, "NOT_KEPT", str(error)) from None
    except RotationIncomplete as error:
        raise Problem(HTTPStatus.CONFLICT, "ROTATION_INCOMPLETE", str(error)) from None


def _refused(address: str, invitation: Invitation) -> Problem:
    code = "HANDSHAKE_FAILED" if invitation.refusal is None else _CODES.get(invitation.refusal, "HANDSHAKE_FAILED")
    reason = invitation.reason if address in invitation.reason else f"{address}: {invitation.reason}"
    return Problem(HTTPStatus.UNPROCESSABLE_ENTITY, code, reason)


def _parse(text: str) -> MemberId | None:
    try:
        return MemberId(parse_ulid(text))
    except ValueError:
        return None


def _revocation_view(revocation: Revocation) -> RevocationView:
    return RevocationView(
        format_ulid(revocation.subject), revocation.revoked, revocation.version, format_ulid(revocation.issuer)
    )
