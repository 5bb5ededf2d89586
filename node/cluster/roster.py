"""The member list as users see it, which survives a restart.

The engine starts with an empty list, because stored statements may be stale and must not be gossiped. The roster stores
each member's status and evidence, and combines them with what the engine learns in the next run.

A stored member that the engine does not list is *remembered*. One that had failed or left is shown at once. One that
was live is shown as failed when it has had time to respond. It stays until it is reaped, pruned, revoked or replaced,
or until a sync shows that the cluster has removed it.
"""

import logging
from collections.abc import Iterable
from dataclasses import replace
from math import inf
from typing import Final

import trio

from shoal.node.cluster.roster_entry import MISSING, REPORTED, RosterEntry, combine
from shoal.node.storage.members import ClockReading
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.protocol.error import MalformedMessage
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.evidence import REPLACED, Evidence
from shoal.protocol.swim.effects import Change, Changed, ChangeKind, RevocationMerged, Synced
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.name_index import NameIndex, suffixed_name
from shoal.protocol.swim.reconnect import ALONE_PACE
from shoal.protocol.ulid import MemberId, format_ulid

RESPONSE_INTERVALS: Final = 5
"""Probe intervals that a remembered member has to respond, which is enough for a retry over TCP."""
SAVE_DELAY_S: Final = 5.0
"""How long updates and suspicions are collected for one write. Joins, failures and leaves are written at once."""

_log = logging.getLogger("shoal.node")


class Roster:
    """The engine's members and the remembered ones. Call `restore` after the engine's start, and then `run`."""

    def __init__(self, driver: Driver, state: State) -> None:
        self._driver = driver
        self._state = state
        self._context = driver.engine.context
        self._membership = driver.engine.membership
        self._past: dict[MemberId, RosterEntry] = {}
        """What earlier runs knew of the members that are listed or remembered. It never grows after the start."""
        self._remembered: set[MemberId] = set()
        self._names = NameIndex()
        """The names of the remembered members."""
        self._reported: dict[MemberId, Evidence] = {}
        """The failures of listed members that this run only heard of. The engine drops their time when they end."""
        self._saved: dict[MemberId, Status] = {}
        self._unsaved: set[MemberId] = set()
        self._offset_s = 0.0
        """How far the clock of the stored members is ahead of the engine's."""
        self._has_synced = False
        self._respond_by = self._save_at = inf
        self._timer = trio.CancelScope()
        driver.subscribe(self._on_members_changed, MembersChanged)
        driver.subscribe(self._on_synced, Synced)
        driver.subscribe(self._on_revocation, RevocationMerged)

    # --- queries --------------------------------------------------------------------------------

    def ids(self) -> list[MemberId]:
        """Return the IDs of all members, oldest first."""
        return sorted({*(member.id for member in self._membership), *filter(self.get, self._remembered)})

    def get(self, id: MemberId) -> RosterEntry | None:
        """Return a member by ID."""
        member, past = self._membership.get(id), self._past.get(id)
        if member is not None:
            return combine(member, past, self._reported.get(id))
        return past if past is not None and id in self._remembered and past.is_gone else None

    def statuses(self) -> list[tuple[Member, Status]]:
        """Return each member with its status, oldest first. This is much cheaper than a `get` for each."""
        found = {member.id: (member, member.status) for member in self._membership}
        for entry in filter(None, map(self.get, {*self._remembered, *self._context.verdicts})):
            found[entry.member.id] = (entry.member, entry.status)
        return [found[id] for id in sorted(found)]

    def find(self, text: str) -> RosterEntry | None:
        """Return a member by shown name, name, "name.region" or ID."""
        member = self._membership.find(text) or self.find_remembered(text)
        return None if member is None else self.get(member.id)

    def find_remembered(self, text: str) -> Member | None:
        """Find a remembered member, even one that is not shown yet."""
        return self._names.find(text, lambda id: self._past[id].member if id in self._remembered else None)

    def awaited(self) -> list[Member]:
        """Return the remembered members that were live, and that still have time to respond."""
        return [self._past[id].member for id in self._remembered if not self._past[id].is_gone]

    def shown_name(self, member: Member) -> str:
        """Return a member's name, with a suffix if another member owns it."""
        holder = self._membership.names.holder(member.name) or self._names.holder(member.name)
        return member.name if holder == member.id else suffixed_name(member)

    # --- storage --------------------------------------------------------------------------------

    def restore(self) -> None:
        """Remember the stored members. Damaged rows are discarded, since the node can run without them."""
        now, (clock, rows) = self._driver.now, self._state.pop_members()
        stopped_at = 0.0 if clock is None else clock.at
        self._offset_s = stopped_at + (0.0 if clock is None else clock.age_s()) - now
        intervals = RESPONSE_INTERVALS + ALONE_PACE * len(self._context.book)
        self._respond_by = now + intervals * self._context.settings.probe_interval_s
        for id, row in rows.items():
            try:
                entry = None if row is None else RosterEntry.from_stored(row, self._offset_s, stopped_at, now)
            except MalformedMessage:
                entry = None
            if entry is None or entry.member.id != id:
                _log.warning("the stored history of member %s is damaged and was discarded", format_ulid(id))
            elif self._is_current(entry):
                self._remembered.add(id)
                self._names.add(entry.member.name, id, live=False)
                self._remember(entry)
            self._saved[id] = Status.LEFT if entry is None else entry.status
        self._save(rows)
        self._driver.perform([])

    def _is_current(self, entry: RosterEntry) -> bool:
        """Return whether a stored member still belongs on the list. An older release may have pruned its contact."""
        member = entry.member
        return (
            not (self._state.left or self._context.silent or self._membership.revocations.is_revoked(member.id))
            and (member.record.has_left or self._context.book.get(member.id) is not None)
            and self._membership.name_holder(member.name) is None
            and self._deadline(entry) > self._driver.now
        )

    def _save(self, ids: Iterable[MemberId]) -> None:
        rows = {}
        for id in list(ids):
            self._unsaved.discard(id)
            was_saved = self._saved.pop(id, None) is not None
            if (entry := self.get(id) or self._past.get(id)) is not None:
                self._saved[id] = entry.status
            if entry is not None or was_saved:
                rows[id] = None if entry is None else entry.to_stored(self._offset_s)
        if rows or self._saved:
            self._state.put_members(ClockReading.take(self._driver.now + self._offset_s), rows)

    # --- inputs ---------------------------------------------------------------------------------

    def force_leave(self, id: MemberId, *, prune: bool) -> None:
        """Mark a remembered member as left, or remove it. Other nodes are not told unless they list it later."""
        entry, now, own_id = self._past[id], self._driver.now, self._context.own_id
        if entry.status is not Status.LEFT:
            evidence = Evidence(now, ChangeKind.LEAVE.value, entry.member.incarnation, Status.LEFT, by=own_id)
            self._declare_gone(entry, evidence)
            self._driver.perform([self._describe(entry.member, evidence)])
        if prune:
            self._reap(id, Status.LEFT)
            self._driver.perform(self._driver.engine.forget_contact(now, id))
        self._timer.cancel()

    def _on_members_changed(self, effect: MembersChanged) -> None:
        ids = {*self._saved, *self.ids()} if effect.ids is None else set(effect.ids)
        ids.discard(self._context.own_id)
        if self._driver.engine.local.has_left and self._remembered:
            for id in list(self._remembered):
                self._forget(id)
            self._driver.perform([])
        urgent = []
        for id in ids:
            if (member := self._membership.get(id)) is not None:
                self._on_listed(member)
            elif id not in self._remembered:
                self._past.pop(id, None)
                self._reported.pop(id, None)
                self._context.verdicts.pop(id, None)
            entry = self.get(id) or self._past.get(id)
            if member is not None and entry is not None:
                self._reported.update((id, one) for one in entry.evidence if one.event == REPORTED)
            if (None if entry is None else entry.status) not in (self._saved.get(id), Status.SUSPECT):
                urgent.append(id)
            elif member is not None:
                self._unsaved.add(id)
        if urgent:
            self._save([*urgent, *self._unsaved])
        elif self._unsaved:
            self._save_at = min(self._save_at, self._driver.now + SAVE_DELAY_S)
            self._timer.deadline = min(self._timer.deadline, self._save_at)

    def _on_listed(self, member: Member) -> None:
        if member.id in self._remembered:
            self._release(member.id)
            past = self._past[member.id]
            self._past[member.id] = replace(past, is_resumed=past.member.record.start == member.record.start)
            was_evicted = self._context.verdicts.get(member.id) == (member.incarnation, Status.LEFT)
            if was_evicted and member.serf_status is Status.FAILED:
                self._driver.perform(self._driver.engine.force_leave(self._driver.now, member.id, prune=False))
        for id in self._names.ids(member.name):
            if self._membership.get(id) is None:
                self._reap(id, Status.LEFT, REPLACED)

    def _on_revocation(self, effect: RevocationMerged) -> None:
        if effect.revocation.revoked:
            self._reap(effect.revocation.subject, Status.LEFT, "revoked")

    def _on_synced(self, effect: Synced) -> None:
        if self._membership.is_live(effect.peer):
            self._has_synced = True
            self._reap_removed([effect.peer])

    def _reap_removed(self, peers: Iterable[MemberId]) -> None:
        """Drop the remembered members that these peers would list, had they not been pruned or reaped.

        Only a process that was running while this node listed a member is a witness. A later one may never have heard
        of it, for example after a power cut.
        """
        seen = [entry.process_seen_at for entry in map(self.get, peers) if entry is not None]
        witnessed_from, reaped_until = min(seen, default=inf), self._driver.now - self._context.settings.reap_after_s
        for id in [id for id in self._remembered if self._membership.get(id) is None]:
            entry = self._past.get(id)
            if entry is None or (until := entry.listed_until) is None:
                continue
            if until >= witnessed_from or (until < reaped_until and not entry.is_gone):
                self._reap(id, entry.status, "the cluster removed it while this node was not running")

    # --- timeouts -------------------------------------------------------------------------------

    async def run(self) -> None:
        """Serve the timeouts until canceled, and then queue whatever is not stored yet."""
        try:
            while True:
                with trio.CancelScope(deadline=self._advance()) as self._timer:
                    await trio.sleep_forever()
        finally:
            self._save(self._unsaved)

    def _advance(self) -> float:
        """Do what is due, and return the time of the next check."""
        now = self._driver.now
        if self._has_synced and self._remembered and now >= self._respond_by:
            self._reap_removed(set(self._membership.live_ids()) - {self._context.own_id})
        for entry in [self._past[id] for id in self._remembered if self._deadline(self._past[id]) <= now]:
            member = entry.member
            if entry.is_gone:
                self._reap(member.id, entry.status)
            else:
                _log.warning("%s at %s has not responded since this node started", member.name, member.address)
                self._declare_gone(entry, Evidence(member.first_seen, MISSING, member.incarnation, Status.FAILED))
        self._driver.perform([])
        if now >= self._save_at:
            self._save_at = inf
            self._save(self._unsaved)
        deadlines = [self._deadline(self._past[id]) for id in self._remembered]
        return min(self._save_at, self._respond_by if deadlines and now < self._respond_by else inf, *deadlines)

    def _deadline(self, entry: RosterEntry) -> float:
        """Return when a remembered member is reaped or, if it was live, shown as failed."""
        if entry.is_gone:
            return entry.member.gone_at + self._context.settings.reap_after_s
        return max(self._respond_by, (entry.listed_until or 0.0) + entry.member.record.stop_grace_s)

    # --- changes to remembered members ----------------------------------------------------------

    def _remember(self, entry: RosterEntry) -> None:
        member = entry.member
        self._past[member.id] = entry
        if entry.has_verdict:
            self._context.verdicts[member.id] = (member.incarnation, entry.status)
        self._membership.record_change(member.id)

    def _declare_gone(self, entry: RosterEntry, evidence: Evidence) -> None:
        if not entry.is_gone:
            entry = replace(entry, member=replace(entry.member, gone_at=evidence.at))
        self._remember(entry.after(evidence))

    def _release(self, id: MemberId) -> None:
        self._remembered.remove(id)
        self._names.discard(self._past[id].member.name, id, live=False)

    def _forget(self, id: MemberId) -> None:
        self._release(id)
        del self._past[id]
        self._membership.record_change(id)

    def _reap(self, id: MemberId, status: Status, note: str = "") -> None:
        """Remove a member if it is remembered, with an event if it was shown."""
        if id in self._remembered:
            entry = self._past[id]
            evidence = Evidence(self._driver.now, ChangeKind.REAP.value, entry.member.incarnation, status, note=note)
            changed = self._describe(entry.member, evidence)
            self._forget(id)
            self._driver.perform([changed] if entry.is_gone else [])

    def _describe(self, member: Member, evidence: Evidence) -> Changed:
        kind, name, status = ChangeKind(evidence.event), self.shown_name(member), evidence.status
        return Changed(Change(kind, member.id, name, member.address, member.incarnation, status, evidence.at, evidence))
