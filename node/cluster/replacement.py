"""Keeps a machine out of the cluster if it was replaced while it was away.

Suppose that `db` is shut down, a new `db` joins, and somebody boots the old one a week later. The older ID wins a name
conflict, so `db.node.consul` would name the old machine, and `db.service.consul` both. The old machine therefore
*yields*: it leaves and stays out. `absence` decides which namesakes count, and this module finds them:

* Before the engine starts, it asks the cluster (`name_inquiry`), so that no member ever lists the old machine.
* Nobody may respond then, the replacement may boot later, or this node may resume from a suspension. So it also watches
  the member list, and leaves as soon as a replacement responds.

Unlike an operator's leave, a yield is decided anew at each start. Stopping the replacement and booting the old machine
is therefore a rollback, also with `stay_out`. That takes a member's response: silence does not undo a yield.
"""

import logging
from collections.abc import Callable, Sequence
from typing import Final

import trio

from shoal.node.cluster.absence import Absence
from shoal.node.cluster.name_inquiry import NAMESAKES_MAX, Listing, NameInquiry
from shoal.node.cluster.presence import Presence
from shoal.node.process.periodic import until_due_s
from shoal.node.storage.state import State
from shoal.node.storage.store import Successor
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.transport.tcp import StreamServer
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import PersistPresence
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record, Revocation

TICK_S: Final = 10.0
"""How precisely a suspension is measured, and how often an inquiry without a response is repeated."""
UNREACHABLE_INTERVALS: Final = 20
"""Probe intervals after which a namesake counts as running although this node cannot reach it. The members would have
suspected a dead one by then."""

_log = logging.getLogger("shoal.node")


class Replacement:
    """Looks for this node's replacement, and yields to it."""

    def __init__(
        self,
        driver: Driver,
        state: State,
        presence: Presence,
        streams: StreamServer,
        record_leave: Callable[[str], None],
    ) -> None:
        """`record_leave` writes a text to the journal."""
        self._driver = driver
        self._engine = driver.engine
        self._state = state
        self._presence = presence
        self._record_leave = record_leave
        self.absence = Absence(driver, state)
        self._revoked: set[MemberId] = set()
        self._inquiry = NameInquiry(driver, state.identity, streams, self._revoked)
        self._is_unconfirmed = False
        """Whether this node stays out only because it yielded in an earlier run, and no member has responded since."""
        self._listed_since: dict[MemberId, float] = {}
        """The possible replacements that the member list shows as running."""
        self._has_candidate = trio.Event()
        driver.subscribe(lambda _: self._read_member_list(), MembersChanged)
        driver.subscribe(self._on_presence, PersistPresence)

    async def check_before_start(self, revocations: Sequence[Revocation]) -> None:
        """After an absence, ask the cluster, and set or clear `Presence.successor`."""
        self._revoked.update(one.subject for one in revocations if one.revoked)
        if not self.absence.is_open or self._state.identity.id in self._revoked:
            return
        listings = await self._ask()
        if (found := await self._find_running(listings)) is not None:
            self._presence.set_successor(self._report(found))
        elif listings:
            self._presence.set_successor(None)
        else:
            self._is_unconfirmed = self._presence.successor is not None

    async def _ask(self) -> list[Listing]:
        newest_first = (one for one in reversed(self._state.contacts) if one.address.is_dialable)
        addresses = [one.address for one in sorted(newest_first, key=lambda one: one.missing_s or 0.0)]
        if (successor := self._presence.successor) is not None and successor.is_dialable:
            addresses.insert(0, successor.address)
        return await self._inquiry.ask(addresses, self._presence.all_seeds, self._presence.resolve_seed)

    async def _find_running(self, listings: list[Listing]) -> Record | None:
        found = [(one, listing.address) for listing in listings for one in listing.namesakes]
        candidates = [(one, teller) for one, teller in found if self.absence.may_be_replacement(one.id)]
        for namesake, teller in candidates[:NAMESAKES_MAX]:
            if await self._inquiry.responds(namesake) or await self._inquiry.is_name_in_use(teller):
                return namesake
        return None

    async def run(self) -> None:
        """Watch the member list until canceled, and then store the time of the stop."""
        try:
            while True:
                self._read_member_list()
                if self._listed_since:
                    await self._yield_if_running()
                    continue
                if self._is_unconfirmed:
                    await self._ask_again()
                self._has_candidate = trio.Event()
                with trio.move_on_after(until_due_s(TICK_S)):
                    await self._has_candidate.wait()
        finally:
            self.absence.record_stop()

    async def _ask_again(self) -> None:
        """Finish a rollback on a machine whose network came later than its agent."""
        listings = await self._ask()
        # A member that has just booted may not have met the replacement yet.
        if all(listing.is_alone and not listing.namesakes for listing in listings):
            return
        found = await self._find_running(listings)
        is_still_out = self._is_unconfirmed and self._presence.successor is not None
        self._is_unconfirmed = False
        if found is None and is_still_out:
            self._driver.perform(self._engine.rejoin(self._driver.now))

    def _on_presence(self, effect: PersistPresence) -> None:
        if not effect.left:
            self._is_unconfirmed = False
            self.absence.handle_leave()  # the next start sees a leave that has lasted until then

    def _read_member_list(self) -> None:
        self.absence.advance()
        membership = self._engine.membership
        ids = () if self._engine.standing.has_left else membership.names.ids(self._engine.local.profile.name)
        namesakes = filter(None, (membership.get(id) for id in ids if id > membership.own_id))
        running = [one.id for one in namesakes if one.status is Status.ALIVE and not one.record.stop_grace_s]
        candidates = filter(self.absence.may_be_replacement, running)
        self._listed_since = {id: self._listed_since.get(id, self._driver.now) for id in candidates}
        if rivals := [id for id in running if id not in self._listed_since]:
            self.absence.add_rivals(rivals)
        if self._listed_since:
            self._has_candidate.set()

    async def _yield_if_running(self) -> None:
        """Ping the newest candidate, because the list also shows one that has just crashed as alive."""
        id = max(self._listed_since)
        interval_s = self._engine.context.settings.probe_interval_s
        has_responded = await self._driver.ping(id, interval_s, introduce=True, times=3).wait()
        member = self._engine.membership.get(id)
        if member is None or id not in self._listed_since:
            return
        if has_responded or self._driver.now - self._listed_since[id] >= UNREACHABLE_INTERVALS * interval_s:
            successor = self._report(member.record)
            await self._presence.announce_leave(stay=True, why="it was replaced", successor=successor)

    def _report(self, record: Record) -> Successor:
        successor = Successor(record.id, record.address, record.address.is_dialable)
        _log.error("%s", successor.sentence)
        self._record_leave(f"left the cluster: replaced by the host at {record.address}")
        return successor
