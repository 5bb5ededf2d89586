"""Lists the tokens that the HTTP API accepts, in a data directory whose node is not running."""

from collections.abc import Iterator
from typing import Literal, NamedTuple

from shoal.node.storage.secret_file import read_admin_token
from shoal.node.storage.state import find_cluster
from shoal.node.storage.store import Store
from shoal.node.storage.tokens import ADMIN_SCOPE, ADMIN_TOKEN_NAME, hash_secret, token_id


class ListedToken(NamedTuple):
    """A token without its secret."""

    kind: Literal["admin", "local", "cluster"]
    id: str
    name: str
    allows: str
    expires_at: float | None


def list_tokens(store: Store) -> Iterator[ListedToken]:
    """Yield the tokens that are not revoked. The caller checks `expires_at`."""
    if secret := read_admin_token(store.path.parent):  # at the next start, the file overrides the table
        yield ListedToken("admin", token_id(hash_secret(secret)), ADMIN_TOKEN_NAME, ADMIN_SCOPE, None)
    for local in store.load_tokens():
        if local.name != ADMIN_TOKEN_NAME:
            yield ListedToken("local", token_id(local.hash), local.name, ",".join(local.scopes), local.expires_at)
    if cluster_id := find_cluster(store):
        for grant in (record.grant for record in store.load_token_records(cluster_id) if not record.is_revoked):
            yield ListedToken("cluster", grant.id, grant.name, ",".join(grant.scopes), grant.expires_ms / 1000)
