"""Responses about keys, revocations, licenses and tokens."""

from collections.abc import Sequence
from typing import Literal, NotRequired, TypedDict

from shoal.api.answers.times import Moment


class KeyAnswer(TypedDict):
    """A cluster key's ID and state. The key itself is never returned."""

    id: str
    state: Literal["held", "primary"]
    """`primary` for the active key, and `held` for any other installed key."""
    shown_count: int
    """Number of live members that have confirmed the key."""
    member_count: int


class KeyChangeAnswer(TypedDict, total=False):
    """The affected key. If a signed change retired the key, only `retired` is present."""

    id: str
    state: Literal["held", "primary"]
    shown_count: int
    member_count: int
    retired: str


class KeysAnswer(TypedDict):
    """The cluster keys installed on this node."""

    keys: Sequence[KeyAnswer]
    version: NotRequired[int]
    """The highest version among the key changes. One that is signed with the operator key must exceed it."""
    ca_certificate: NotRequired[str]
    """The certificate of the cluster's CA as PEM, if it has one."""


class RetiredKeyAnswer(TypedDict):
    """A retired key."""

    retired: str


class RotationAnswer(TypedDict):
    """The result of a key rotation."""

    key: str
    """The ID of the new key."""
    retired: Sequence[str]
    added: Sequence[str]
    """IDs of keys that members added during the rotation."""
    missing: Sequence[str]
    """Live members that have not yet confirmed the new key."""
    away: Sequence[str]
    """Failed members, which receive the new key when they return."""
    left_out: Sequence[str]
    """Members that joined after the revocation and do not receive the new key."""
    reaped: NotRequired[Sequence[str]]
    """Members that were reaped as failed, the most recent first. They do not receive the new key."""
    summary: NotRequired[Sequence[str]]
    """The lines that `shoal keys rotate` prints, with commands in backticks."""


class RevocationAnswer(TypedDict):
    """The current revocation state of one ID."""

    id: str
    revoked: bool
    """False if the ID was reinstated."""
    version: int
    issuer: str
    """The ID of the member that signed it, or of the operator's key."""
    at: Moment


class RevocationsAnswer(TypedDict):
    """All revocations and reinstatements, by ID."""

    revocations: Sequence[RevocationAnswer]


class LicenseTermsAnswer(TypedDict):
    """A license and how much of it is used."""

    license_id: str
    identity: str
    issuer: bytes
    max_nodes: int
    issued_at: Moment
    expires_at: Moment | None
    seats_taken: int
    warnings: Sequence[str]


class LicenseAnswer(TypedDict):
    """The current license."""

    license: LicenseTermsAnswer | None
    """Null for the open license, which has no seat limit."""


class TokenAnswer(TypedDict):
    """A token without its secret."""

    id: str
    name: str
    scopes: Sequence[str]
    created_at: Moment
    expires_at: Moment | None
    last_used_at: Moment | None
    """On this node. For a cluster token, only since the node started."""
    expired: bool
    cluster: NotRequired[bool]
    """True for a cluster token, and absent for a local one."""
    revoked: NotRequired[bool]
    """Present for a cluster token, for a local one whose revocation could not be saved at once, and for a dashboard
    session that has ended with the token that started it."""


class TokensAnswer(TypedDict):
    """All tokens, oldest first."""

    tokens: Sequence[TokenAnswer]


class NewTokenAnswer(TypedDict):
    """A token with its secret, which is shown here and never again."""

    token: str
    id: str
    name: str
    scopes: Sequence[str]
    created_at: Moment
    expires_at: Moment | None


class RevokedTokenAnswer(TypedDict):
    """A revoked token."""

    revoked: str


class CodeAnswer(TypedDict):
    """A code that a browser exchanges once for a token."""

    code: str
    expires_in_s: float


class SignedInAnswer(TypedDict):
    """A read-only token for the dashboard."""

    token: str
    expires_in_s: float
