"""The join tokens that this node has issued. `enrollment` is the other side, on the new host.

A use belongs to the identity that made it, and is on disk before the keys are sent. A host whose join was interrupted
can therefore present the token again until it expires, and a crash of the issuer never adds a use.
"""

import logging
from collections.abc import Callable

import trio
from msgspec.structs import replace

from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.runtime.host import random_bytes, wall_time
from shoal.node.storage.error import StoreError
from shoal.node.storage.store import Store, StoredJoinToken
from shoal.node.transport.driver import Driver
from shoal.protocol.address import format_host_port, split_host_port
from shoal.protocol.error import InvalidRequest
from shoal.protocol.security.aead import KEY_SIZE
from shoal.protocol.security.hello import PeerHello
from shoal.protocol.security.join_token import (
    ADDRESS_LENGTH_MAX,
    Handover,
    JoinToken,
    Rejection,
    encode_handover,
    encode_join_token,
)
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.settings import DAY_S
from shoal.protocol.ulid import format_ulid
from shoal.protocol.wire.key_change import derive_key_id

JOIN_TOKENS_MAX = 256
"""Spent tokens are kept so that their holders get a precise error, until their slots are needed."""
USES_MAX = 1_000
"""Each use stores a member ID in the token's row."""
LIFETIME_S = 3_600.0
LIFETIME_MAX_S = 366 * DAY_S

_log = logging.getLogger("shoal.token")


def find_rejection(token: StoredJoinToken, now: float, member: str = "") -> Rejection | None:
    """Return why a token does not admit a member at a Unix time. By default, the member is a new one."""
    if token.is_revoked:
        return Rejection.REVOKED
    if len(token.used_by) >= token.uses and member not in token.used_by:
        return Rejection.USED
    return Rejection.EXPIRED if now >= token.expires_at else None


class JoinTokens:
    """Creates, revokes and redeems join tokens."""

    def __init__(self, driver: Driver, store: Store, describe_cluster: Callable[[], tuple[str, str]]) -> None:
        """`describe_cluster` returns the license and the settings for a `Handover`."""
        self._driver = driver
        self._store = store
        self.record_action: Callable[[str, str, str], None] = lambda *_: None
        """Called with an event, a name and a description for the journal."""
        self._describe_cluster = describe_cluster
        self._tokens = {token.id: token for token in store.load_join_tokens()}
        self._lock = trio.Lock()

    def list(self) -> tuple[StoredJoinToken, ...]:
        """Return all tokens, spent ones too, oldest first."""
        return tuple(sorted(self._tokens.values(), key=lambda token: token.created_at))

    def secrets(self) -> dict[bytes, bytes]:
        """Return the secrets with which a handshake may begin, by key ID."""
        return {bytes.fromhex(id): token.secret for id, token in self._tokens.items()}

    async def create(
        self, uses: int = 1, expires_in_s: float = LIFETIME_S, address: str = ""
    ) -> tuple[str, StoredJoinToken]:
        """Create and store a token, and return its text with it.

        Args:
            uses: How many hosts may use it.
            expires_in_s: Its lifetime.
            address: Where new hosts reach this node's gossip port. The default is the advertised address.

        Raises:
            InvalidRequest: an argument is invalid, the table is full, or this node is out of its cluster.
            StoreError: the token cannot be stored.
        """
        if not 1 <= uses <= USES_MAX:
            raise InvalidRequest(f"a join token must have 1 to {USES_MAX} uses")
        if not 0 < expires_in_s <= LIFETIME_MAX_S:
            raise InvalidRequest("a join token's lifetime must be more than 0 and at most 366 days")
        if self._is_away:
            raise InvalidRequest("this node has left its cluster or was revoked: create the join token on a member")
        engine, keyring = self._driver.engine, self._driver.keyring
        address = _check_address(address) if address else str(engine.local.profile.address)
        async with self._lock:
            await self._evict_spent()
            secret, now = random_bytes(KEY_SIZE), wall_time()
            while derive_key_id(secret) in self.secrets() | keyring.all_keys():
                secret = random_bytes(KEY_SIZE)
            token = JoinToken(keyring.cluster_id, engine.membership.own_id, address, secret)
            stored = StoredJoinToken(token.id, secret, address, now, now + expires_in_s, uses)
            await self._save(stored)
        _log.info("join token %s was created: uses=%d", token.id, uses)
        self.record_action("join-token-create", token.id, f"was created as a join token (uses: {uses})")
        return encode_join_token(token), stored

    async def revoke(self, id: str) -> bool:
        """Revoke a token durably; False if there is none. Hosts that have used it stay members."""
        async with self._lock:
            if (token := self._tokens.get(id)) is None:
                return False
            await self._save(replace(token, is_revoked=True))
        _log.info("join token %s was revoked", id)
        self.record_action("join-token-revoke", id, "was revoked as a join token")
        return True

    async def redeem(self, peer: PeerHello) -> bytes:
        """Count the use by a peer that has authenticated with a token, and return the handover or a rejection."""
        id, member = peer.key_id.hex(), format_ulid(peer.id)
        async with self._lock:
            token = self._tokens.get(id)
            if token is None:  # evicted during the handshake
                rejection: Rejection | None = Rejection.EXPIRED
            elif self._driver.engine.membership.revocations.is_revoked(peer.id):
                rejection = Rejection.NODE_REVOKED
            else:
                rejection = Rejection.ISSUER_LEFT if self._is_away else find_rejection(token, wall_time(), member)
            if token is not None and rejection is None and member not in token.used_by:
                try:
                    await self._save(replace(token, used_by=token.used_by | {member: peer.name}))
                except StoreError:
                    rejection = Rejection.NOT_STORED
                else:
                    self.record_action("join-token-use", peer.name, f"used join token {id} from {peer.address.host}")
        if rejection is not None:
            _log.warning("rejected join token %s from %s (%s): %s", id, peer.name, peer.address.host, rejection.value)
            return encode_handover(rejection)
        _log.info("handed the cluster keys to %s (%s, %s) for join token %s", peer.name, member, peer.address.host, id)
        return encode_handover(Handover(encode_key_file(self._driver.keyring), *self._describe_cluster()))

    @property
    def _is_away(self) -> bool:
        membership = self._driver.engine.membership
        return self._driver.engine.local.has_left or membership.revocations.is_revoked(membership.own_id)

    async def _save(self, token: StoredJoinToken) -> None:
        with trio.CancelScope(shield=True):  # keep memory and disk consistent
            await self._store.save_join_token(token)
        self._tokens[token.id] = token

    async def _evict_spent(self) -> None:
        if len(self._tokens) < JOIN_TOKENS_MAX:
            return
        now = wall_time()
        oldest = next((token for token in self.list() if find_rejection(token, now)), None)
        if oldest is None:
            raise InvalidRequest(f"this node already has {JOIN_TOKENS_MAX} valid join tokens: revoke some")
        with trio.CancelScope(shield=True):
            await self._store.delete_join_token(oldest.id)
        del self._tokens[oldest.id]


def _check_address(text: str) -> str:
    try:
        host, port = split_host_port(text, DEFAULT_GOSSIP_PORT)
    except ValueError as error:
        raise InvalidRequest(f"address: {error}") from None
    address = format_host_port(host, port)
    if not port or not address.isascii() or len(address) > ADDRESS_LENGTH_MAX or host in ("0.0.0.0", "::"):
        raise InvalidRequest("address: expected a host and port at which new hosts can reach this node")
    return address
