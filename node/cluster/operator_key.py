"""The optional operator key. If one is configured, only it can sign revocations and cluster key changes."""

from shoal.node.config.config import Config
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.signing_key import parse_public_key


class OperatorKeyRequired(InvalidRequest):
    """The change must be signed with the operator key, which no node holds."""


def operator_key(config: Config) -> bytes | None:
    """Return the operator's public key, or None if any member may sign."""
    text = config.revocation_operator_key
    return None if text is None else parse_public_key(text)
