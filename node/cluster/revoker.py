"""Revoking and reinstating members through this node: a revocation is signed, stored, and only then sent."""

import logging
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from shoal.node.clock import unix_ms
from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.node.storage.error import StoreError
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.protocol.error import BadSignature, InvalidRequest, MalformedMessage
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Expelled, RevocationMerged
from shoal.protocol.swim.members.revocations import REVOCATIONS_MAX, revocation_rank
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.statement import Revocation

INVITED_S = 1.0
"""How long a member that invites a revoked node may take to reinstate it."""

_log = logging.getLogger("shoal.node")


class NotActive(InvalidRequest):
    """This node has left the cluster, and cannot change it."""


class NotKept(InvalidRequest):
    """The cluster holds the maximum of revocations, and all of them rank before this one."""


class Revoker:
    """Revokes and reinstates; an id can be reinstated on trial, for the invitations of it that are under way."""

    def __init__(self, driver: Driver, state: State, operator_key: bytes | None) -> None:
        self._driver = driver
        self._state = state
        self.operator_key = operator_key
        self._membership = driver.engine.membership
        self._lock = trio.Lock()
        self._invitation_counts: Counter[MemberId] = Counter()
        """How many invitations of an id are under way."""
        self._trial_ids: set[MemberId] = set()
        """Revoked ids that were reinstated for their invitations alone."""
        self.expelled = trio.Event()
        """Set when this node itself was revoked."""
        driver.subscribe(lambda _: self.expelled.set(), Expelled)
        driver.subscribe(self._on_revocation, RevocationMerged)

    def _on_revocation(self, effect: RevocationMerged) -> None:
        """Drop the session with a revoked member, and retire the cluster keys that it issued."""
        driver, revocation = self._driver, effect.revocation
        if revocation.revoked:
            driver.cipher.forget_peer(revocation.subject)
            if driver.keys.drop_keys_of(driver.now, revocation.subject):
                self._state.put_keyring(driver.keyring)

    async def run(self) -> None:
        """Log that this node itself was revoked, until cancelled.

        One that was away learns it from the member that invites it, which reinstates it next: that is no error.
        """
        while True:
            await self.expelled.wait()
            await trio.sleep(INVITED_S)
            self.expelled = trio.Event()
            held = self._held(self._membership.own_id)
            if held is not None and held.revoked:
                _log.error("%s revoked this node: an operator must reinstate it", format_ulid(held.issuer))

    @asynccontextmanager
    async def on_trial(self, id: MemberId) -> AsyncIterator[None]:
        """Count an invitation of an id while the block runs.

        After the last one revoke an id that was reinstated on trial again, unless it joined.

        Raises:
            StoreError: the disk is full or failing. Here and in the cluster the id is revoked again all the same.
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
        """Reinstate an id for the invitations that are under way; raises as `revoke`."""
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
        """Leave an id reinstated: an invitation brought it."""
        self._trial_ids.discard(id)

    async def _end_failed_trial(self, id: MemberId) -> None:
        """Revoke an id again that this node reinstated for invitations, even if this node has left since.

        There is no await between the last check and the revocation, so that a peer that joins meanwhile by another
        address stays. So it is sent first, and stored then.
        """
        async with self._lock:
            if id in self._invitation_counts or id not in self._trial_ids:  # invited again, or revoked meanwhile
                return
            self._trial_ids.discard(id)
            if self._is_revoked(id) or self._membership.is_live(id):
                return
            revocation = self._sign(id, revoked=True)
            self._driver.perform(self._driver.engine.merge_revocation(self._driver.now, revocation))
            try:
                await self._state.flush()
            except StoreError as error:
                raise StoreError(
                    f"{format_ulid(id)} is reinstated on this node's disk: that it is revoked again was sent to all, "
                    f"and not stored yet: {error}"
                ) from None

    def _is_revoked(self, id: MemberId) -> bool:
        return self._membership.revocations.is_revoked(id)

    async def revoke(self, id: MemberId, *, revoked: bool) -> Revocation:
        """Sign, store and spread that an id is revoked or reinstated; return the revocation that holds now.

        Raises:
            NotActive: this node has left.
            OperatorKeyRequired: only the operator's key may sign it.
            NotKept: the cluster holds too many others.
            InvalidRequest: the id is this node's.
            StoreError: the disk is full or failing; nothing changed.
        """
        self._check_may_revoke()
        async with self._lock:
            self.check_active()
            return await self._set_revoked(id, revoked=revoked)

    async def delete(self, id: MemberId) -> bool:
        """Revoke a peer as `revoke`; False, and nothing changed, if it is no peer any more by then."""
        self._check_may_revoke()
        async with self._lock:
            self.check_active()
            member = self._membership.get(id)
            if member is None or member.status is Status.LEFT:
                return False
            await self._set_revoked(id, revoked=True)
            return True

    def _check_may_revoke(self) -> None:
        if self.operator_key is not None:
            raise OperatorKeyRequired(
                "only the operator's key puts members out or in again here: use `shoal peers revoke` or "
                "`shoal peers reinstate` with --operator-key FILE"
            )

    async def _set_revoked(self, id: MemberId, *, revoked: bool) -> Revocation:
        self._trial_ids.discard(id)
        held = self._held(id)
        if held is not None and held.revoked is revoked:
            return await self._confirm(held)
        return await self._store_and_spread(self._sign(id, revoked=revoked))

    async def apply_statement(self, raw: bytes) -> Revocation:
        """Apply a revocation that was signed elsewhere; return the one that holds now, which may be a newer one.

        Raises:
            NotActive: this node has left.
            NotKept: the cluster holds too many others.
            InvalidRequest: not a revocation, falsely signed, by a key without the right to it, dated over a century
                ahead, or of this node.
            StoreError: the disk is full or failing; nothing changed.
        """
        async with self._lock:
            self.check_active()
            revocation = self._open(raw)
            if revocation.subject == self._membership.own_id:
                raise InvalidRequest("this is about the node itself: give it to another member")
            held = self._held(revocation.subject)
            if held is not None and revocation_rank(revocation) <= revocation_rank(held):
                return await self._confirm(held)
            return await self._store_and_spread(revocation)

    def check_active(self) -> None:
        """Raise an error if this node is no member.

        Raises:
            NotActive: this node has left.
        """
        if self._driver.engine.local.has_left:
            raise NotActive("this node has left the cluster: join it first")

    def _held(self, id: MemberId) -> Revocation | None:
        return self._membership.revocations.get(id)

    def _sign(self, id: MemberId, *, revoked: bool) -> Revocation:
        return self._open(self._driver.engine.sign_revocation(id, unix_ms(), revoked=revoked))

    def _open(self, raw: bytes) -> Revocation:
        try:
            statement = self._driver.verifier.open_statement(raw)
        except (MalformedMessage, BadSignature) as error:
            raise InvalidRequest(f"not a signed revocation of this cluster: {error}") from None
        if statement is None:
            raise InvalidRequest(
                "the revocation is not heeded here: signed with another key, or dated over a century ahead"
            )
        if not isinstance(statement, Revocation):
            raise InvalidRequest("this is a signed statement, but no revocation")
        return statement

    async def _store_and_spread(self, revocation: Revocation) -> Revocation:
        with trio.CancelScope(shield=True):
            await self._state.store.save_revocations([RevocationMerged(revocation)])
            self._driver.perform(self._driver.engine.merge_revocation(self._driver.now, revocation))
            await self._state.flush()  # if a newer one came meanwhile, the disk has that
        held = self._held(revocation.subject)
        if held is None:
            raise NotKept(
                f"this revocation is not kept: {REVOCATIONS_MAX:,} are held, which is the most, and its subject was "
                "never a member here"
            )
        return held

    async def _confirm(self, held: Revocation) -> Revocation:
        """Return a revocation once it is on the disk: it may have come by gossip a moment ago."""
        with trio.CancelScope(shield=True):
            await self._state.flush()
        return held
