"""What the HTTP API needs of a node's tokens. A secret is shown once, in the answer that creates its token."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol


class Scope(Enum):
    """A right that a route requires; the value is its name in HTTP and on the command line."""

    ADMIN = "admin"
    """Includes every other."""
    AGENT_READ = "agent:read"
    AGENT_WRITE = "agent:write"
    NODE_READ = "node:read"
    SERVICE_READ = "service:read"
    SERVICE_WRITE = "service:write"
    PEERS_READ = "peers.read"
    PEERS_WRITE = "peers.write"


class Authority(Protocol):
    """The rights of a token."""

    @property
    def id(self) -> str:
        """The token's id, which reveals nothing of its secret."""
        ...

    def allows(self, scope: Scope) -> bool:
        """Return whether this token has the right; `admin` includes every right, `write` does not include `read`."""
        ...


@dataclass(frozen=True, slots=True)
class TokenView:
    """One token, without its secret. Times are unix seconds."""

    id: str
    """16 hex letters; reveals nothing of the secret."""
    name: str
    scopes: tuple[str, ...]
    created_at: float
    expires_at: float | None
    """None: never."""
    last_used_at: float | None
    """None: not yet; may be a minute old."""


@dataclass(frozen=True, slots=True)
class NewToken:
    """A token that was just created."""

    secret: str = field(repr=False)
    """Shown once, stored nowhere."""
    token: TokenView


class TokensView(Protocol):
    """The tokens of one node."""

    def authorize(self, secret: str) -> Authority | None:
        """Return the rights of a token, comparing in constant time; None: it is unknown, or has expired."""
        ...

    def list(self) -> tuple[TokenView, ...]:
        """Return all tokens, expired ones too, the oldest first."""
        ...

    async def create(self, name: str, scopes: Sequence[str], expires_in_s: float | None) -> NewToken:
        """Create a token; it is on disk when this returns.

        Raises:
            InvalidRequest: an unknown scope or none, a name out of bounds, a time not ahead, or too many tokens.
            Problem: 500 NOT_STORED, the disk does not take it; nothing changed. So in `revoke`.
        """
        ...

    async def revoke(self, id: str) -> bool:
        """Revoke a token; False: there is none.

        Raises:
            Problem: 409 LAST_ADMIN_TOKEN, no other token that has not expired carries `admin`.
        """
        ...
