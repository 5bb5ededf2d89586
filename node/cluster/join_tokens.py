"""The join tokens that this node has issued. `enrollment` is the other side, on the new host.

A use belongs to the identity that made it, and is on disk before the keys are sent. A host whose join was interrupted
can therefore present the token again until it expires, and a crash of the issuer never adds a use.

An expelled host may still have a token, so a token never yields a key that follows a revocation newer than itself.
Each token lists the revocations that preceded it and the keys that it may hand over. A new key is either added to that
list or revokes the token. The evidence arrives with the key, so an issuer that was away reaches the same result,
whatever its clock says.
"""

import logging
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Protocol

import trio
from msgspec.structs import replace

from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.runtime.host import random_bytes, wall_time
from shoal.node.storage.error import StoreError, already_in_effect
from shoal.node.storage.state import State
from shoal.node.storage.store import StoredJoinToken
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
from shoal.protocol.swim.effects import KeyChangeReceived
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.settings import DAY_S
from shoal.protocol.ulid import format_ulid
from shoal.protocol.wire.key_change import KeyStep, derive_key_id
from shoal.protocol.wire.statement import Revocation, statement_digest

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
    return Rejection.EXPIRED if token.is_expired or now >= token.expires_at else None


class History(Protocol):
    """The part of the journal that records administrative actions."""

    def record_action(self, event: str, name: str, text: str) -> None:
        """Queue an action."""

    async def commit_action(self, event: str, name: str, text: str) -> None:
        """Queue an action, and wait until it is on disk."""

    async def save_actions(self) -> None:
        """Wait until the queued actions are on disk."""


class JoinTokens:
    """Creates, revokes and redeems join tokens."""

    def __init__(
        self,
        driver: Driver,
        state: State,
        describe_cluster: Callable[[], tuple[str, str]],
        history: History,
    ) -> None:
        """`describe_cluster` returns the license and settings for a `Handover`."""
        self._driver = driver
        self._state = state
        self._store = state.store
        self._history = history
        self._describe_cluster = describe_cluster
        self._tokens = {token.id: token for token in state.store.load_join_tokens()}
        self._lock = trio.Lock()
        self._deadlines: dict[str, float] = {}
        """When tokens expire on the monotonic clock, so that setting the wall clock back does not extend them."""
        self._changed = trio.Event()
        driver.subscribe(lambda _: self.check_keys(), KeyChangeReceived)
        for token in self._tokens.values():
            if (remaining_s := token.expires_at - wall_time()) > 0:
                self._deadlines[token.id] = driver.now + remaining_s

    async def run(self) -> None:
        """Mark each token as expired at its deadline. Runs until canceled."""
        self.check_keys()
        while True:
            with trio.move_on_at(min(self._deadlines.values(), default=inf)):
                await self._changed.wait()
            self._expire()
            self._changed = trio.Event()

    def list(self) -> tuple[StoredJoinToken, ...]:
        """Return all tokens, spent ones too, oldest first."""
        self._expire(wall_time())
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
        engine = self._driver.engine
        if not address and not engine.local.profile.address.is_dialable:
            raise InvalidRequest(
                "this node is dial-only, so new hosts cannot reach it: create the join token on a member that accepts "
                "connections, or give an address at which they can reach this node"
            )
        keyring = self._driver.keyring
        address = _check_address(address) if address else str(engine.local.profile.address)
        async with self._lock:
            await self._evict_spent()
            secret = random_bytes(KEY_SIZE)
            now = wall_time()
            while derive_key_id(secret) in self.secrets() | keyring.all_keys():
                secret = random_bytes(KEY_SIZE)
            token = JoinToken(keyring.cluster_id, engine.membership.own_id, address, secret)
            stored = self._with_history(StoredJoinToken(token.id, secret, address, now, now + expires_in_s, uses))
            await self._save(token.id, stored)
            self._tokens[token.id] = stored
            self._deadlines[token.id] = self._driver.now + expires_in_s
            self._changed.set()
        _log.info("join token %s was created: uses=%d", token.id, uses)
        await self._history.commit_action("join-token-create", token.id, f"was created as a join token (uses: {uses})")
        return encode_join_token(token), stored

    async def revoke(self, id: str) -> bool:
        """Revoke a token durably; False if there is none. Hosts that have used it stay members.

        Raises:
            StoreError: the revocation is not saved yet. It still takes effect.
        """
        async with self._lock:
            if id not in self._tokens:
                return False
            self._revoke(self._tokens[id], "on request")
            with trio.CancelScope(shield=True), already_in_effect("the join token is revoked"):
                await self._store.flush()
        await self._history.save_actions()
        return True

    async def redeem(self, peer: PeerHello) -> bytes:
        """Count the use by a peer that has authenticated with a token, and return the handover or a rejection."""
        id = peer.key_id.hex()
        member = format_ulid(peer.id)
        async with self._lock:
            rejection = self._check_use(peer)
            if rejection is None and member not in self._tokens[id].used_by:
                try:
                    await self._count_use(id, member, peer.name)
                except StoreError:
                    rejection = Rejection.NOT_STORED
                else:
                    text = f"used join token {id} from {peer.address.host}"
                    await self._history.commit_action("join-token-use", peer.name, text)
        rejection = rejection or self._check_use(peer)  # a key may have arrived during the write
        if rejection is not None:
            _log.warning("rejected join token %s from %s (%s): %s", id, peer.name, peer.address.host, rejection.value)
            return encode_handover(rejection)
        _log.info("handed the cluster keys to %s (%s, %s) for join token %s", peer.name, member, peer.address.host, id)
        return encode_handover(Handover(encode_key_file(self._driver.keyring), *self._describe_cluster()))

    async def _count_use(self, id: str, member: str, name: str) -> None:
        """Store a use of a token, and then count it."""
        while True:
            before = self._tokens[id]
            used = replace(before, used_by=before.used_by | {member: name})
            await self._save(id, used)
            if self._tokens[id] is before:  # otherwise a new key or the expiry has replaced the row during the write
                self._tokens[id] = used
                return

    def _check_use(self, peer: PeerHello) -> Rejection | None:
        self._expire(now := wall_time())
        self.check_keys()
        if (token := self._tokens.get(peer.key_id.hex())) is None:  # evicted during the handshake
            return Rejection.EXPIRED
        if self._driver.engine.membership.revocations.is_revoked(peer.id):
            return Rejection.NODE_REVOKED
        return Rejection.ISSUER_LEFT if self._is_away else find_rejection(token, now, format_ulid(peer.id))

    def check_keys(self) -> None:
        """Extend each token to the keys that are new to it, or revoke it if they may follow an expulsion."""
        keyring = self._driver.keyring
        adds = {change.key_id: change for change in keyring.changes if change.step is KeyStep.ADD}
        for token in self._tokens.values():
            if token.is_revoked or token.is_expired:
                continue
            if not token.key_ids:  # an earlier release stored it, so only its date says what preceded it
                self._update(token := self._with_history(token, until_ms=token.created_at * 1_000))
            if not (new_ids := set(keyring.key_ids).difference(token.key_ids)):
                continue
            revoked = self._revocations()
            if not new_ids <= adds.keys():
                self._revoke(token, "this node started with a new key, and may have missed an expulsion")
            elif set(map(statement_digest, revoked)).difference(token.revocations) or any(
                adds[id].shuts_out_more_than(one.subject for one in revoked) for id in new_ids
            ):  # a rotation's key names the revoked members, and can arrive before their revocations
                self._revoke(token, "a member was revoked and the cluster key changed")
            else:
                self._update(replace(token, key_ids=keyring.key_ids))

    def _revocations(self) -> tuple[Revocation, ...]:
        return tuple(one for one in self._driver.engine.membership.revocations.listing() if one.revoked)

    def _with_history(self, token: StoredJoinToken, until_ms: float = inf) -> StoredJoinToken:
        """Return a token that lists the keys and revocations that precede it."""
        key_ids = tuple(key.key_id for key in self._driver.keyring.listing() if key.stamp <= until_ms)
        revocations = tuple(statement_digest(one) for one in self._revocations() if one.version <= until_ms)
        return replace(token, key_ids=key_ids, revocations=revocations)

    def _revoke(self, token: StoredJoinToken, reason: str) -> None:
        self._update(replace(token, is_revoked=True, revocations=()))
        _log.info("join token %s was revoked (%s)", token.id, reason)
        self._history.record_action("join-token-revoke", token.id, f"was revoked as a join token ({reason})")

    def _expire(self, unix_time: float = -inf) -> None:
        """Mark the tokens that are past their deadline, or that are about to be reported as expired at a Unix time."""
        now = self._driver.now
        for id, token in self._tokens.items():
            if not token.is_expired and (unix_time >= token.expires_at or now >= self._deadlines.get(id, inf)):
                self._update(replace(token, is_expired=True, revocations=()))
        self._deadlines = {id: deadline for id, deadline in self._deadlines.items() if deadline > now}

    def _update(self, token: StoredJoinToken) -> None:
        """Change a token at once, and write it in the background."""
        self._tokens[token.id] = token
        self._store.put_join_token(token.id, token)

    @property
    def _is_away(self) -> bool:
        membership = self._driver.engine.membership
        return self._driver.engine.standing.has_left or membership.revocations.is_revoked(membership.own_id)

    async def _save(self, id: str, token: StoredJoinToken | None) -> None:
        """Store a change, or with None a deletion, that takes effect only afterward. The caller holds the lock."""
        await self._store.save(partial(self._store.put_join_token, id), token, former=lambda: self._tokens.get(id))

    async def _evict_spent(self) -> None:
        if len(self._tokens) < JOIN_TOKENS_MAX:
            return
        now = wall_time()
        oldest = next((token for token in self.list() if find_rejection(token, now)), None)
        if oldest is None:
            raise InvalidRequest(f"this node already has {JOIN_TOKENS_MAX} valid join tokens: revoke some")
        await self._save(oldest.id, None)
        del self._tokens[oldest.id]
        self._deadlines.pop(oldest.id, None)


def _check_address(text: str) -> str:
    try:
        host, port = split_host_port(text, DEFAULT_GOSSIP_PORT)
    except ValueError as error:
        raise InvalidRequest(f"address: {error}") from None
    address = format_host_port(host, port)
    if not port or not address.isascii() or len(address) > ADDRESS_LENGTH_MAX or host in ("0.0.0.0", "::"):
        raise InvalidRequest("address: expected a host and port at which new hosts can reach this node")
    return address
