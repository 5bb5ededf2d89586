"""Revoking and reinstating members. A statement is signed, then stored, and only then gossiped.

If the write fails, a reinstatement changes nothing, but a revocation takes effect and is saved later.
"""

import logging
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import trio

from shoal.node.clock import unix_ms
from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.node.storage.error import StoreError, already_in_effect, describe_damage
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.protocol.error import BadSignature, InvalidRequest, MalformedMessage
from shoal.protocol.swim.effects import Expelled, RevocationMerged
from shoal.protocol.swim.members.revocations import REVOCATIONS_MAX, revocation_rank
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.statement import Revocation

INVITED_S = 1.0
"""How long to wait for a reinstatement before logging that this node was revoked."""

_log = logging.getLogger("shoal.node")


class NotActive(InvalidRequest):
    """This node has left its cluster or has yet to join it, and cannot change it."""


class NotKept(InvalidRequest):
    """The cluster's revocation table is full, and every entry outranks this one."""


class Revoker:
    """Revokes and reinstates members. A reinstatement "on trial" is undone if the invitations that need it fail."""

    def __init__(self, driver: Driver, state: State, operator_key: bytes | None) -> None:
        self._driver = driver
        self._state = state
        self.operator_key = operator_key
        self._membership = driver.engine.membership
        self._lock = trio.Lock()
        self._invitation_counts: Counter[MemberId] = Counter()
        """Invitations in progress, by peer."""
        self._trial_ids: set[MemberId] = set()
        """Peers that are only provisionally reinstated."""
        self.expelled = trio.Event()
        """Set when this node itself was revoked."""
        driver.subscribe(lambda _: self.expelled.set(), Expelled)
        driver.subscribe(self._on_revocation, RevocationMerged, is_core=True)

    def load_stored(self) -> list[Revocation]:
        """Load the stored revocations. Those signed by a former operator key are skipped but stay on disk.

        Raises:
            StoreError: one of them is damaged.
        """
        try:
            found = [self._driver.verifier.open_statement(raw) for raw in self._state.store.load_revocations()]
        except (MalformedMessage, BadSignature) as error:
            raise StoreError(describe_damage(f"invalid revocation: {error}", self._state.store.path)) from None
        return [statement for statement in found if isinstance(statement, Revocation)]

    def _on_revocation(self, effect: RevocationMerged) -> None:
        """Drop the session with a revoked member, and retire the cluster keys that it issued."""
        driver = self._driver
        revocation = effect.revocation
        if revocation.revoked:
            driver.cipher.forget_peer(revocation.subject)
            if driver.keys.drop_keys_of(driver.now, revocation.subject):
                self._state.put_keyring(driver.keyring)

    async def run(self) -> None:
        """Log an error when this node is revoked. Runs until canceled.

        A node that was offline learns of its revocation from the member that invites it and is about to reinstate it,
        so the error is delayed.
        """
        while True:
            await self.expelled.wait()
            await trio.sleep(INVITED_S)
            self.expelled = trio.Event()
            stored = self._stored(self._membership.own_id)
            if stored is not None and stored.revoked:
                issuer = self._driver.names.describe(stored.issuer)
                _log.error("%s revoked this node: an operator must reinstate it", issuer)

    @asynccontextmanager
    async def on_trial(self, id: MemberId) -> AsyncIterator[None]:
        """Mark an invitation as in progress. When the last one ends, revoke a peer on trial again unless it joined.

        Raises:
            StoreError: if the revocation cannot be stored. It still takes effect and is gossiped.
        """
        self._invitation_counts[id] += 1
        try:
            yield
        finally:
            self._invitation_counts[id] -= 1
            if not self._invitation_counts[id]:
                del self._invitation_counts[id]
                if id in self._trial_ids:
                    with trio.CancelScope(shield=True):
                        await self._end_failed_trial(id)

    async def reinstate_on_trial(self, id: MemberId) -> None:
        """Provisionally reinstate a peer that is being invited. Raises the same errors as `revoke`."""
        self._check_may_revoke()
        async with self._lock:
            self.check_active()
            if not self._is_revoked(id):  # it was reinstated meanwhile
                return
            try:
                await self._set_revoked(id, revoked=False)
            finally:
                if not self._is_revoked(id):
                    self._trial_ids.add(id)

    def end_trial(self, id: MemberId) -> None:
        """Make a provisional reinstatement permanent, because the peer has joined."""
        self._trial_ids.discard(id)

    async def _end_failed_trial(self, id: MemberId) -> None:
        """Undo a provisional reinstatement, even if this node has left since.

        This revocation is gossiped before it is stored. An await between the check and the revocation could expel a
        peer that has just joined through another address.
        """
        async with self._lock:
            if id in self._invitation_counts or id not in self._trial_ids:  # invited again, or revoked meanwhile
                return
            self._trial_ids.discard(id)
            if self._is_revoked(id) or self._membership.is_live(id):
                return
            revocation = self._sign(id, revoked=True)
            self._driver.perform(self._driver.engine.merge_revocation(self._driver.now, revocation))
            await self._confirm(revocation)

    def _is_revoked(self, id: MemberId) -> bool:
        return self._membership.revocations.is_revoked(id)

    async def revoke(self, id: MemberId, *, revoked: bool) -> Revocation:
        """Revoke or reinstate a member, and return the revocation that is now in effect.

        Raises:
            NotActive: this node has left.
            OperatorKeyRequired: only the operator's key may sign it.
            NotKept: the cluster holds too many others.
            InvalidRequest: the id is this node's.
            StoreError: the disk is full or failing. Only a revocation still takes effect.
        """
        self._check_may_revoke()
        async with self._lock:
            self.check_active()
            return await self._set_revoked(id, revoked=revoked)

    async def delete(self, id: MemberId) -> bool:
        """Revoke a peer. Returns False, and changes nothing, if it is no longer a member."""
        self._check_may_revoke()
        async with self._lock:
            self.check_active()
            if self._membership.roster.get(id) is None:
                return False
            await self._set_revoked(id, revoked=True)
            return True

    def _check_may_revoke(self) -> None:
        if self.operator_key is not None:
            raise OperatorKeyRequired(
                "revocations and reinstatements in this cluster must be signed with the operator key: "
                "use `shoal peers delete`, `shoal peers revoke` or `shoal peers reinstate` with --operator-key FILE"
            )

    async def _set_revoked(self, id: MemberId, *, revoked: bool) -> Revocation:
        self._trial_ids.discard(id)
        stored = self._stored(id)
        if stored is not None and stored.revoked is revoked:
            return await self._confirm(stored)
        return await self._store_and_spread(self._sign(id, revoked=revoked))

    async def apply_statement(self, raw: bytes) -> Revocation:
        """Apply a revocation that was signed elsewhere. Returns the one now in effect, which may be newer.

        Raises:
            NotActive: this node has left.
            NotKept: the cluster holds too many others.
            InvalidRequest: not a revocation, falsely signed, by a key without the right to it, dated over a century
                ahead, or of this node.
            StoreError: the disk is full or failing. Only a revocation still takes effect.
        """
        async with self._lock:
            self.check_active()
            revocation = self._open(raw)
            if revocation.subject == self._membership.own_id:
                raise InvalidRequest("a node cannot revoke or reinstate itself: send the statement to another member")
            stored = self._stored(revocation.subject)
            if stored is not None and revocation_rank(revocation) <= revocation_rank(stored):
                return await self._confirm(stored)
            return await self._store_and_spread(revocation)

    def check_active(self) -> None:
        """Raise `NotActive` if this node has left."""
        if self._driver.engine.standing.has_left:
            raise NotActive("this node has left the cluster: rejoin first")

    def _stored(self, id: MemberId) -> Revocation | None:
        return self._membership.revocations.get(id)

    def _sign(self, id: MemberId, *, revoked: bool) -> Revocation:
        return self._open(self._driver.engine.sign_revocation(id, unix_ms(), revoked=revoked))

    def _open(self, raw: bytes) -> Revocation:
        try:
            statement = self._driver.verifier.open_statement(raw)
        except (MalformedMessage, BadSignature) as error:
            raise InvalidRequest(f"not a signed revocation for this cluster: {error}") from None
        if statement is None:
            raise InvalidRequest(
                "the revocation was rejected: "
                "its signer is not authorized, or it is dated more than a century in the future"
            )
        if not isinstance(statement, Revocation):
            raise InvalidRequest("the signed statement is not a revocation")
        return statement

    async def _store_and_spread(self, revocation: Revocation) -> Revocation:
        with trio.CancelScope(shield=True):
            try:
                await self._save_if_newer(revocation)
            except StoreError:
                if not revocation.revoked:
                    raise
            self._driver.perform(self._driver.engine.merge_revocation(self._driver.now, revocation))
            await self._confirm(revocation)  # a newer revocation may have arrived in the meantime
        stored = self._stored(revocation.subject)
        if stored is None:
            raise NotKept(
                f"the revocation was dropped: the limit of {REVOCATIONS_MAX:,} revocations has been reached, and this "
                "node has never seen its subject as a member"
            )
        return stored

    async def _save_if_newer(self, revocation: Revocation) -> None:
        subject = revocation.subject
        revocations = self._driver.engine.membership.revocations

        def find_current() -> RevocationMerged | None:
            current = revocations.get(subject)
            return None if current is None else RevocationMerged(current, revocations.member_s(subject))

        current = revocations.get(subject)
        if current is None or revocation_rank(revocation) > revocation_rank(current):
            store = self._state.store
            wanted = RevocationMerged(revocation, revocations.member_s(subject))
            await store.save(partial(store.put_revocation, subject), wanted, former=find_current)

    async def _confirm(self, stored: Revocation) -> Revocation:
        """Return a revocation once it is on disk. It may have only just arrived by gossip."""
        change = f"{format_ulid(stored.subject)} is {'revoked' if stored.revoked else 'reinstated'}"
        with trio.CancelScope(shield=True), already_in_effect(change):
            await self._state.flush()
        return stored
