"""What the HTTP API needs of a node to serve the Peers API, and revocations."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

from shoal.protocol.address import Address


@dataclass(frozen=True, slots=True)
class PeerView:
    """One peer: a member that has not left, or this node itself."""

    id: str
    """26 letters."""
    name: str
    """The display name: as set at this node, else as the peer publishes it, else its member name."""
    public_key: bytes
    is_local: bool
    address: Address
    """Of its gossip listener."""
    created_at_ms: int
    """The time in the id, unix ms."""


@dataclass(frozen=True, slots=True)
class Departure:
    """This node's leave."""

    peer_id: str
    version: int
    """The incarnation of its last record."""
    deactivated_at: float
    """Unix seconds."""


@dataclass(frozen=True, slots=True)
class RevocationView:
    """A signed revocation or reinstatement of an id."""

    id: str
    revoked: bool
    """False: it was reinstated."""
    version: int
    """Unix ms of the signature, or one more than the version before it."""
    issuer: str
    """Id of the member that signed, or of the operator's key."""


@dataclass(frozen=True, slots=True)
class Rotation:
    """The result of a rotation of the cluster key."""

    key_id: str
    """8 hex letters: the new key, in use."""
    retired: tuple[str, ...]
    added: tuple[str, ...]
    """IDs of keys that members added during the rotation."""
    missing: tuple[str, ...]
    """Shown names of live members that have not shown the new key yet: they get it as soon as they answer."""
    away: tuple[str, ...]
    """Shown names of failed members: they get it when they return."""
    left_out: tuple[str, ...]
    """Shown names of members that joined since a node was revoked: they do not get it."""


class PeersView(Protocol):
    """The peers of one node. Refusals are `Problem`s with the codes of the Peers API."""

    @property
    def version(self) -> object:
        """A value that changes whenever the list of peers, or anything on it, does."""
        ...

    def list(self) -> Iterator[PeerView]:
        """Yield every peer by id, each as it is by then; exactly one is local."""
        ...

    def get(self, id: str) -> PeerView | None:
        """Find a peer by any text; None: there is none."""
        ...

    async def add(self, address: str) -> PeerView:
        """Add the peer at an address (its gossip's, or its HTTP's) to the cluster, within 10 s.

        A revoked one is reinstated, one that left returns, and a node that has left itself returns too.

        Raises:
            InvalidRequest: not host:port.
            Problem: 409 ALREADY_EXISTS; 422 HANDSHAKE_FAILED, NODE_LIMIT_EXCEEDED, LICENSE_MISMATCH, LICENSE_EXPIRED,
                NAME_IN_USE, ID_IN_USE or OPERATOR_KEY_REQUIRED; 500 NOT_STORED.
        """
        ...

    async def rename(self, id: str, name: str) -> PeerView | None:
        """Set the display name of a peer at this node, or its own; an empty one removes it. None: no such peer.

        Raises:
            InvalidRequest: too long, or with control characters.
        """
        ...

    async def delete(self, id: str) -> bool:
        """Revoke a peer in the whole cluster; on disk at return. False: there is none.

        Raises:
            Problem: 422 CANNOT_DELETE_LOCAL, 422 OPERATOR_KEY_REQUIRED, 409 NOT_ACTIVE (this node has left itself).
        """
        ...

    async def leave(self, by: str) -> Departure:
        """Announce a leave and stay; a second call returns the first departure. `by` names the requester in the log."""
        ...

    def revocations(self) -> Sequence[RevocationView]:
        """Return all revocations and reinstatements, ordered by id."""
        ...

    async def revoke(self, id: str, *, revoked: bool) -> RevocationView:
        """Revoke an id, listed or not, or reinstate it; this node signs.

        Raises:
            InvalidRequest: not an id, or this node's own.
            Problem: as `delete`.
        """
        ...

    async def apply_statement(self, raw: bytes) -> RevocationView:
        """Apply a revocation that was signed elsewhere, with the operator's key.

        Raises:
            InvalidRequest: malformed, of an issuer that this cluster does not accept, or older than the one held.
        """
        ...

    async def rotate(self, statements: Sequence[bytes]) -> Rotation:
        """Replace the cluster key, and keep the new one from revoked nodes.

        `statements` are the changes of keys that the operator's key signed for it, where the cluster has such a key.

        Raises:
            Problem: 409 NOT_ACTIVE, this node has left; 409 ROTATION_INCOMPLETE, keys were changed elsewhere meanwhile;
                422 OPERATOR_KEY_REQUIRED; 500 NOT_STORED.
            InvalidRequest: a statement is not of this cluster, or the new key is refused.
        """
        ...
