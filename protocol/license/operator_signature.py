"""Offline signing of revocations and key changes with the operator's key (`revocation_operator_key`)."""

from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.security.identity import derive_member_id
from shoal.protocol.ulid import ClusterId, MemberId
from shoal.protocol.wire.key_change import KeyStep, encode_key_change
from shoal.protocol.wire.statement import encode_revocation, statement_text


def operator_id(public_key: bytes) -> MemberId:
    """Return the id under which an operator's key signs: a member id with creation time 0."""
    return derive_member_id(public_key, 0)


def sign_as_operator(
    key: SigningKey, cluster_id: ClusterId, subject: MemberId, version: int, *, revoked: bool
) -> bytes:
    """Return the raw revocation of an id, or its reinstatement; `version` as in `Revocation`."""
    body = encode_revocation(operator_id(key.public_key), key.public_key, subject, version, revoked)
    return key.sign(statement_text(cluster_id, body)) + body


def sign_key_change(
    signing_key: SigningKey,
    cluster_id: ClusterId,
    step: KeyStep,
    version: int,
    key: bytes,
    *,
    rotates: bool = False,
    shut_out: tuple[MemberId, ...] = (),
) -> bytes:
    """Return a signed key change. `key` is the key itself for ADD, and its id for the other steps."""
    public_key = signing_key.public_key
    body = encode_key_change(
        operator_id(public_key), public_key, step, version, key, rotates=rotates, shut_out=shut_out
    )
    return signing_key.sign(statement_text(cluster_id, body)) + body
