"""The exceptions that the facade raises. Each front end maps them to its own status codes.

The text of each is a message for the user. Any command may raise `InvalidRequest`, in which case nothing changed, or
`StoreError` if the data directory rejects the write. Errors that the node defines itself pass through unchanged.
"""

from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.node.cluster.revoker import NotActive, NotKept
from shoal.node.messaging.values import QueryClosed, SendFailed, TooManyQueries, UnknownMember, UnsupportedMember
from shoal.node.storage.error import StoreError
from shoal.node.storage.tokens import LastAdminToken
from shoal.node.view.completeness import CatalogUnavailable
from shoal.protocol.error import Backpressure, InvalidRequest
from shoal.protocol.refusal import Refusal
from shoal.protocol.rekey.rotation import RotationIncomplete

__all__ = [
    "AccessDenied",
    "AlreadyMember",
    "Backpressure",
    "CannotDeleteLocal",
    "CatalogUnavailable",
    "InvalidRequest",
    "InvitationFailed",
    "LastAdminToken",
    "MemberNamed",
    "MissingScope",
    "MissingToken",
    "NotActive",
    "NotKept",
    "OperatorKeyRequired",
    "QueryClosed",
    "RotationIncomplete",
    "SendFailed",
    "StoreError",
    "TooManyQueries",
    "UnknownMember",
    "UnknownToken",
    "UnsupportedMember",
]


class AccessDenied(Exception):
    """The token does not authorize the operation."""


class MissingToken(AccessDenied):
    """The client sent no token."""


class UnknownToken(AccessDenied):
    """The token does not exist or has expired."""


class MissingScope(AccessDenied):
    """The token is valid but lacks the required scope."""


class AlreadyMember(Exception):
    """The invited peer is in the cluster already."""


class InvitationFailed(Exception):
    """The invited peer did not join; `refusal` is the reason given in the handshake, if it got that far."""

    def __init__(self, message: str, refusal: Refusal | None) -> None:
        super().__init__(message)
        self.refusal = refusal


class CannotDeleteLocal(Exception):
    """A node cannot revoke itself; it leaves instead."""


class MemberNamed(Exception):
    """An external node cannot have a member's name: only that member's agent registers its services."""
