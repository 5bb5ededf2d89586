"""Display names of peers: those that this node's operator set, else those that the peers publish."""

from dataclasses import dataclass

import trio

from shoal.node.events.bus import EventBus
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind, RevocationMerged
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import check_display_name


@dataclass(slots=True)
class _Note:
    id: MemberId
    name: str
    was_listed: bool
    is_void: bool = False
    """Whether its peer was removed from the list for good since the change was requested."""


class PeerNames:
    """The display names that this node sets for peers, in memory and on disk. Created with its node."""

    def __init__(self, driver: Driver, events: EventBus, state: State, record_lock: trio.Lock) -> None:
        self._driver = driver
        self._membership = driver.engine.membership
        self._record_lock = record_lock
        self._state = state
        self._notes = state.store.load_display_names()
        self._lock = trio.Lock()
        self._under_way: list[_Note] = []
        self.version = 0
        """Incremented with each change."""
        events.subscribe(lambda change: self.forget(change.id), ChangeKind.REAP)
        driver.subscribe(self._on_revocation, RevocationMerged)

    def shown(self, member: Member) -> str:
        """Return the name that this node set, else the display name that the peer publishes, else its member name."""
        note = self._notes.get(member.id) if member.id != self._membership.own_id else None
        return note or member.record.display_name or member.record.name

    async def change(self, id: MemberId, name: str) -> bool:
        """Set the display name of a peer or of this node itself; an empty name removes it.

        False, and nothing changed, if the peer was removed from the list meanwhile.

        Raises:
            InvalidRequest: over 128 characters or 256 bytes, control characters, or too large for the record.
            StoreError: the disk is full or failing; nothing changed.
        """
        try:
            check_display_name(name)
        except MalformedMessage as error:
            raise InvalidRequest(str(error)) from None
        if id == self._membership.own_id:
            await self._change_own(name)
            return True
        note = _Note(id, name, self._is_listed(id))
        self._under_way.append(note)
        try:
            return await self._save(note)
        finally:
            self._under_way.remove(note)

    async def _change_own(self, name: str) -> None:
        engine = self._driver.engine
        async with self._record_lock:  # what was checked holds until it is done
            engine.local.check(engine.local.renamed(name))
            with trio.CancelScope(shield=True):  # else it could be on the disk, and not published
                await self._state.store.save_own_display_name(name)
            self._driver.perform(engine.set_display_name(self._driver.now, name))

    async def _save(self, note: _Note) -> bool:
        async with self._lock:
            if self._is_void(note):
                return False
            with trio.CancelScope(shield=True):
                await self._state.save_display_name(note.id, note.name)
            if self._is_void(note):
                with trio.CancelScope(shield=True):
                    await self._restore(note.id)
                return False
            if note.name:
                self._notes[note.id] = note.name
            else:
                self._notes.pop(note.id, None)
            self.version += 1
            return True

    async def _restore(self, id: MemberId) -> None:
        """Write to the disk what is in memory: the former name, or none."""
        if id in self._notes:
            await self._state.save_display_name(id, self._notes[id])
        else:
            self._state.put_forgotten_name(id)

    def _is_void(self, note: _Note) -> bool:
        """Return whether the peer was removed since, even if it is back."""
        return note.is_void or (note.was_listed and not self._is_listed(note.id))

    def _is_listed(self, id: MemberId) -> bool:
        member = self._membership.get(id)
        return member is not None and member.status is not Status.LEFT

    def _on_revocation(self, effect: RevocationMerged) -> None:
        if effect.revocation.revoked:
            self.forget(effect.revocation.subject)

    def forget(self, id: MemberId) -> None:
        """Delete the name of a member that was removed for good, and cancel changes of it that are being stored."""
        for note in self._under_way:
            note.is_void = note.is_void or note.id == id
        if self._notes.pop(id, None) is not None:
            self.version += 1
            self._state.put_forgotten_name(id)
