"""The join tokens that this node has issued, as its front ends see them."""

from typing import Final, Literal

from shoal.node.cluster.join_tokens import LIFETIME_S, find_rejection
from shoal.node.storage.store import StoredJoinToken
from shoal.protocol.security.join_token import Rejection

__all__ = ["LIFETIME_S", "StoredJoinToken", "TokenStatus", "token_status"]

TokenStatus = Literal["valid", "used", "expired", "revoked"]

_STATUSES: Final[dict[Rejection | None, TokenStatus]] = {
    None: "valid",
    Rejection.USED: "used",
    Rejection.EXPIRED: "expired",
    Rejection.REVOKED: "revoked",
}


def token_status(token: StoredJoinToken, now: float) -> TokenStatus:
    """Return whether a new host can use a token at a Unix time, or why not."""
    return _STATUSES[find_rejection(token, now)]
