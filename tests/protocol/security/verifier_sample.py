"""A verifier, and signed statements for it to check."""

from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.ulid import ClusterId
from tests.protocol.security.sample import make_identity

CLUSTER = ClusterId(b"c" * 16)
ONE, OTHER = make_identity("one"), make_identity("other")


def signed(identity: Identity, body: bytes, cluster: ClusterId = CLUSTER) -> bytes:
    """Return the raw bytes of a statement that the identity signed."""
    return StatementSigner(identity, cluster).sign(body) + body


def make_verifier(*known: Identity, remembered_max: int = 8) -> Verifier:
    """Return a verifier that has the keys of some identities."""
    keys = {identity.id: identity.public_key for identity in known}
    return Verifier(CLUSTER, keys.get, remembered_max)


OPERATOR = make_identity("operator")
