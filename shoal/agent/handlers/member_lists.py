"""Offers member events to handlers, each from the ledger of the list of servers that the handler maintains.

Serf-style scripts that require the same tags maintain one list together, because one of them may add servers and
another remove them. Any other handler has a list of its own. A ledger is stored only if one of its handlers selects a
departure, and a handler that selects no member event has no ledger at all.

Editing the tags of a Serf-style script, or the filter of a handler without a name, makes it part of another list, but
it still edits the same load balancer. A list that has lost a command or URL to another is that list's *predecessor*,
and passes its entries on to it.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from itertools import chain
from typing import Protocol

import msgspec
import trio

from shoal.agent.handlers.event import HandlerEvent
from shoal.agent.handlers.ledger_file import LedgerFile
from shoal.agent.handlers.stored_ledger import TRACKED_KINDS, StoredLedger
from shoal.api.facade import Facade
from shoal.api.facade.departures import DEPARTURES, JOIN, MemberEvent
from shoal.api.facade.members import MemberView
from shoal.api.facade.metrics import HandlerStats
from shoal.api.facade.serf_events import MemberFeed
from shoal.node.config.handlers import HandlerSpec
from shoal.node.config.selector import KINDS
from shoal.node.runtime.scheduler import Steps, yield_if_busy

RETRY_S = 1.0
"""How often a list with dropped events checks whether its handlers have emptied their queues."""

_MEMBER_KINDS = [kind for kind in KINDS if kind.startswith("member-")]


class _Sink(Protocol):
    stats: HandlerStats

    def offer(self, event: HandlerEvent) -> None: ...


type Reader = tuple[HandlerSpec, _Sink]


class _ServerList:
    """The handlers that maintain one list, and its ledger."""

    def __init__(self, name: str, readers: Sequence[Reader], feed: MemberFeed) -> None:
        self.readers = readers
        self.feed = feed
        self.ledger = StoredLedger(name, self._accepts, by_name=bool(self.spec.script))

    @property
    def spec(self) -> HandlerSpec:
        """Any of the handlers. They are all scripts or all webhooks, and require the same tags."""
        spec, _ = self.readers[0]
        return spec

    @property
    def needs_file(self) -> bool:
        """Whether it can be owed a departure after a restart. Alertmanager's sink stores its alerts instead."""
        selects_departures = any(_selects_any(spec, DEPARTURES) for spec, _ in self.readers)
        return selects_departures and self.spec.format != "alertmanager"

    @property
    def is_idle(self) -> bool:
        """Whether its handlers have nothing queued."""
        return not any(sink.stats.queued for _, sink in self.readers)

    @property
    def target_hashes(self) -> set[str]:
        """Identifies its commands or URL, which may contain secrets."""
        return {_hash(spec.script or spec.url) for spec, _ in self.readers}

    def _accepts(self, member: MemberView) -> bool:
        return not self.spec.tags or self.spec.accepts_tags(member.all_tags)


class _Receipt(msgspec.Struct):
    """Collects the outcomes of the runs or requests for one event, and passes on whether all of them were handled."""

    on_complete: Callable[[bool], None]
    remaining: int
    is_handled: bool = True

    def on_done(self, is_handled: bool) -> None:
        self.is_handled &= is_handled
        self.remaining -= 1
        if not self.remaining:
            self.on_complete(self.is_handled)


class MemberLists:
    """The lists of all handlers. Its tasks run in `nursery` until that is canceled."""

    def __init__(self, facade: Facade, nursery: trio.Nursery, *, from_start: bool) -> None:
        """With `from_start`, the handlers of the first configuration get the join of every live member."""
        self._facade = facade
        self._nursery = nursery
        self._is_starting = from_start
        self._lists: dict[str, _ServerList] = {}
        self._feeds: dict[bool, MemberFeed] = {}
        """The coalescing feed of the scripts and that of the webhooks, each from when it is first needed."""
        self._file: LedgerFile | None = None
        self._is_started = trio.Event()
        self._offering = trio.StrictFIFOLock()
        """Keeps batches in order while they wait for the disk, or for their ledgers to be loaded."""
        self._has_dropped = trio.Event()
        self._start_task(self._retry_dropped)

    def _start_task(self, task: Callable[..., Awaitable[object]], *arguments: object) -> None:
        self._facade.supervisor.start(self._nursery, task, *arguments)

    # --- configuration --------------------------------------------------------------------------

    def configure(self, readers: Iterable[Reader]) -> None:
        """Switch to these handlers. The rows of a list that ends stay in the file, in case it returns."""
        groups: dict[str, list[Reader]] = {}
        for spec, sink in readers:
            if _selects_any(spec, _MEMBER_KINDS):
                groups.setdefault(_list_name(spec), []).append((spec, sink))

        for name in self._lists.keys() - groups.keys():
            ended = self._lists.pop(name)
            ended.feed.ledgers.remove(ended.ledger)
            ended.ledger.file = None
        for name, group in groups.items():
            if name in self._lists:
                self._update(self._lists[name], group)
            else:
                self._lists[name] = self._open(name, group)

        if self._file is None and any(one.needs_file for one in self._lists.values()):
            self._file = LedgerFile(self._facade.config.data_dir)
            self._start_task(self._file.run)
        self._start_task(self._load, list(self._lists.values()) if self._is_starting else [])
        self._is_starting = False

    def _open(self, name: str, readers: Sequence[Reader]) -> _ServerList:
        spec, _ = readers[0]
        feed = self._feed(coalesce=bool(spec.script))
        server_list = _ServerList(name, readers, feed)
        feed.ledgers.append(server_list.ledger)
        if not self._is_starting:  # otherwise `_load` does this, in slices
            for _ in feed.seed(server_list.ledger, from_start=False):
                pass
            feed.review()
        return server_list

    def _update(self, server_list: _ServerList, readers: Sequence[Reader]) -> None:
        former_tags = server_list.spec.tags
        server_list.readers = readers
        if server_list.spec.tags != former_tags:
            server_list.feed.review(is_all=True)
        if not server_list.needs_file:
            server_list.ledger.file = None

    def _feed(self, *, coalesce: bool) -> MemberFeed:
        if coalesce not in self._feeds:
            feed = MemberFeed(self._facade, coalesce=coalesce, from_start=self._is_starting, ledgers=[])
            self._feeds[coalesce] = feed
            self._start_task(self._follow, feed)
        return self._feeds[coalesce]

    async def _load(self, starting: Sequence[_ServerList]) -> None:
        """Fill the new ledgers. If the file cannot be read in time, go on without it, and add its rows later."""
        try:
            async with self._offering:
                for server_list in starting:
                    await _run_sliced(server_list.feed.seed(server_list.ledger, from_start=True))
                if self._file is None:
                    return
                await self._file.flush()
                if self._file.is_loaded.is_set():
                    await _run_sliced(self._attach(self._file))
                    return
        finally:
            self._is_started.set()  # also after an internal error, which must not silence the handlers
        await self._file.is_loaded.wait()
        async with self._offering:
            await _run_sliced(self._attach(self._file))

    def _attach(self, file: LedgerFile) -> Steps[None]:
        """Give the file to the ledgers that need it, with their own rows and those of their predecessors."""
        stored = file.lists()
        lists = {name: one for name, one in self._lists.items() if one.needs_file}
        target_hashes = {name: one.target_hashes for name, one in self._lists.items()}
        lost_hashes = {name: hashes - target_hashes.get(name, set()) for name, hashes in stored.items()}

        predecessors: set[str] = set()
        for name, server_list in lists.items():
            ledger = server_list.ledger
            sources = [other for other, lost in lost_hashes.items() if lost & target_hashes[name]]
            predecessors.update(sources)
            if ledger.file is None and name in stored:
                sources.append(name)
            if sources:
                yield from ledger.adopt(chain.from_iterable(map(file.members, sources)))
            if ledger.file is None:
                yield from ledger.attach(file)
            server_list.feed.review(is_all=bool(sources))

        # These come last, so that a crash in between only makes the next start repeat the above.
        for name in lists:
            file.put_list(name, target_hashes[name])
        for name in predecessors - lists.keys():
            file.remove_list(name)

    # --- events ---------------------------------------------------------------------------------

    async def flush(self) -> None:
        """Offer the events that are still held."""
        await self._is_started.wait()
        for feed in list(self._feeds.values()):
            await self._offer_batch(feed, feed.poll(flush=True))

    async def _follow(self, feed: MemberFeed) -> None:
        await self._is_started.wait()
        while True:
            await self._offer_batch(feed, await feed.next_batch())

    async def _offer_batch(self, feed: MemberFeed, events: Sequence[MemberEvent]) -> None:
        async with self._offering:
            if self._file is not None and any(event.kind == JOIN for event in events):
                await self._file.flush()  # a server that a handler has, but the file lacks, might never depart
            for event in events:
                for server_list in self._lists.values():
                    if server_list.feed is feed and event.ledger in (None, server_list.ledger):
                        self._offer(server_list, event)
                await yield_if_busy()

    def _offer(self, server_list: _ServerList, event: MemberEvent) -> None:
        ledger = server_list.ledger
        members = event.members if event.ledger is ledger else tuple(filter(ledger.accepts, event.members))
        if not members:
            return

        on_complete = partial(self._finish, ledger, members if event.kind in TRACKED_KINDS else ())
        sinks = [sink for spec, sink in server_list.readers for _ in range(_count_runs(spec, event.kind))]
        if not sinks:
            on_complete(True)
        receipt = _Receipt(on_complete, len(sinks))
        offered = HandlerEvent(event.kind, event.index, event.at, members, on_done=receipt.on_done)
        for sink in sinks:
            self._facade.supervisor.call(sink.offer, offered)  # if that fails, the other handlers still get it

    def track(self, spec: HandlerSpec, event: HandlerEvent) -> HandlerEvent:
        """Keep rows for a departure that 0.12.0 has saved for a script, until the script has run."""
        server_list = self._lists.get(_list_name(spec))
        if server_list is None or event.kind not in DEPARTURES:
            return event
        server_list.ledger.begin(event.members)
        return replace(event, on_done=partial(self._finish, server_list.ledger, event.members))

    def _finish(self, ledger: StoredLedger, members: Sequence[MemberView], is_handled: bool) -> None:
        ledger.finish(members, is_handled=is_handled)
        if ledger.dropped:
            self._has_dropped.set()

    async def _retry_dropped(self) -> None:
        """Report the joins and departures again that a full queue or a removed handler has dropped."""
        while True:
            await self._has_dropped.wait()
            await trio.sleep(RETRY_S)
            for server_list in list(self._lists.values()):
                if server_list.ledger.dropped and server_list.is_idle:
                    await _run_sliced(server_list.ledger.doubt_dropped())
                    server_list.feed.review()
            if not any(one.ledger.dropped for one in self._lists.values()):
                self._has_dropped = trio.Event()


async def _run_sliced(steps: Steps[None]) -> None:
    for _ in steps:
        await yield_if_busy()


def _selects_any(spec: HandlerSpec, kinds: Iterable[str]) -> bool:
    return any(map(spec.selector.count, kinds))


def _count_runs(spec: HandlerSpec, kind: str) -> int:
    """Return how often a handler gets an event. As in Serf, a script runs once for each filter that matches."""
    count = spec.selector.count(kind)
    return count if spec.script else min(count, 1)


def _list_name(spec: HandlerSpec) -> str:
    if spec.is_serf_style:
        return f"serf:{_hash(ascii(spec.tags))}"
    return f"{'script' if spec.script else spec.format}:{spec.name}"


def _hash(text: str) -> str:
    return sha256(text.encode(errors="backslashreplace")).hexdigest()[:16]
