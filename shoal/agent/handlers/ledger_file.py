"""The stored form of all ledgers: the rows of `ledgers.db`, which has the table of a webhook's queue.

    ID                                  body
    `server LIST MEMBER ADDRESS NAME`   the member as a script receives it, in JSON
    `list LIST`                         a JSON array with a hash of each command or URL that maintains the list

A surplus row costs a repeated departure at worst. No row is therefore ever invalid, even if another release has run in
the meantime.
"""

import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import msgspec
import trio

from shoal.agent.handlers.webhook_queue import DiskQueue
from shoal.api.facade.departures import Server, server_of
from shoal.api.facade.members import MemberView
from shoal.node.storage.error import StoreError
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.ulid import parse_ulid

FILE_NAME = "ledgers.db"
WAIT_S = 2.0
"""How long a slow disk may delay joins. After that, a balancer without its servers is the greater harm."""

_CONSEQUENCE = "a restart may leave departed members in the lists of handlers"

_log = logging.getLogger("shoal.handler")


class SavedMember(msgspec.Struct):
    """The fields of a `MemberView` that a script receives."""

    id: str
    name: str
    address: Address
    region: str
    datacenter: str
    tags: dict[str, str]

    def view(self, status: Status, at: float) -> MemberView:
        """Return the member with a status that it got at this time."""
        outline = MemberView.outline(self.id, self.name, self.address, status, at)
        return replace(outline, region=self.region, datacenter=self.datacenter, tags=self.tags)


class LedgerFile:
    """The rows of each list of servers, by the list's name. Changes are written in the background, in order."""

    def __init__(self, data_dir: Path) -> None:
        self._path = data_dir / FILE_NAME
        # A row ends with its member, once the handlers have caught up. A limit would lose departures.
        self._rows = DiskQueue(self._path, lambda *_: True, _CONSEQUENCE, replaces_damaged=True)
        self._is_overdue = False

    async def run(self) -> None:
        """Load the file, and write it until canceled."""
        await self._rows.run()

    @property
    def is_loaded(self) -> trio.Event:
        """Set once the file has been read, which all methods but `flush` and `run` require."""
        return self._rows.is_loaded

    async def flush(self) -> None:
        """Wait until the file is loaded and all changes are on disk. If the disk fails or hangs, log that instead."""
        if self._is_overdue:
            return
        with trio.move_on_after(WAIT_S) as timeout, suppress(StoreError):  # the queue has logged the error
            await self._rows.flush()
        if timeout.cancelled_caught:
            self._is_overdue = True
            _log.warning("%s has not responded for %g s; until it does, %s", self._path, WAIT_S, _CONSEQUENCE)

    def _on_saved(self) -> None:
        self._is_overdue = False

    # --- servers --------------------------------------------------------------------------------

    def members(self, list_name: str) -> Iterator[MemberView]:
        """Yield the members that a list has rows for. A row that cannot be read is logged and deleted."""
        prefix = _server_prefix(list_name)
        for id, body in list(self._rows.entries.items()):
            if not id.startswith(prefix):
                continue
            try:
                saved = msgspec.json.decode(body, type=SavedMember)
                parse_ulid(saved.id)
            except (ValueError, TypeError, msgspec.DecodeError) as error:
                _log.warning("%s has a damaged row, which is discarded: %s: %s", self._path, id, error)
                self._delete(id)
            else:
                yield saved.view(Status.ALIVE, 0.0)

    def put(self, list_name: str, member: MemberView) -> None:
        """Add or update a member's row."""
        server = server_of(member)
        saved = SavedMember(*server, member.region, member.datacenter, dict(member.tags))
        self._write(_server_id(list_name, server), saved)

    def remove(self, list_name: str, server: Server) -> None:
        """Delete a server's row, if it has one."""
        self._delete(_server_id(list_name, server))

    # --- lists ----------------------------------------------------------------------------------

    def lists(self) -> dict[str, set[str]]:
        """Return the hashes of each list's commands or URL, by the list's name."""
        lists = {}
        for id, body in self._rows.entries.items():
            if id.startswith("list "):
                with suppress(msgspec.DecodeError):  # `put_list` replaces it
                    lists[id.removeprefix("list ")] = msgspec.json.decode(body, type=set[str])
        return lists

    def put_list(self, list_name: str, target_hashes: Iterable[str]) -> None:
        """Record what maintains a list."""
        self._write(f"list {list_name}", sorted(target_hashes))

    def remove_list(self, list_name: str) -> None:
        """Delete a list with all of its rows."""
        prefix = _server_prefix(list_name)
        for id in [id for id in self._rows.entries if id.startswith(prefix)]:
            self._delete(id)
        self._delete(f"list {list_name}")

    def _write(self, id: str, value: object) -> None:
        body = msgspec.json.encode(value, order="sorted")
        if self._rows.entries.get(id) != body:
            self._rows.put(id, body, self._on_saved)

    def _delete(self, id: str) -> None:
        if id in self._rows.entries:
            self._rows.remove(id)


def _server_prefix(list_name: str) -> str:
    return f"server {list_name} "


def _server_id(list_name: str, server: Server) -> str:
    return f"{_server_prefix(list_name)}{server.id} {server.address} {server.name}"
