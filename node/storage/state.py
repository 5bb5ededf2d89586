"""What a running node holds on disk: loaded at the start, written behind the engine.

Effects that persist are queued and written in batches by one task. `flush` returns when all that was queued before it
is on the disk; each call that promises durability waits for that.
"""

import logging
import os
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

import trio

from shoal.decoding import decode_text
from shoal.node.clock import unix_ms
from shoal.node.config.config import Config
from shoal.node.process.shell import quote_path
from shoal.node.storage.data_files import KEY_FILE_NAME, RETRY_S, DataFiles
from shoal.node.storage.error import StoreError
from shoal.node.storage.former_keyring import read_keyring
from shoal.node.storage.lock import file_number
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME, open_identity, read_node_secret, set_aside
from shoal.node.storage.store import Store
from shoal.node.storage.tokens import ADMIN_TOKEN_NAME, TokenStore, open_tokens
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.security.identity import Identity
from shoal.protocol.swim.effects import (
    Contact,
    ForgetContact,
    PersistContact,
    PersistPresence,
    PersistReserve,
    RevocationDropped,
    RevocationMerged,
)
from shoal.protocol.swim.keys.key_file import KEY_FILE_SIZE_MAX, parse_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.own_record import RESERVE_STEP
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.statement import Revocation

PersistEffect = PersistReserve | PersistContact | ForgetContact | PersistPresence | RevocationMerged | RevocationDropped

T = TypeVar("T")

_log = logging.getLogger("shoal.state")


class State:
    """The data directory of a running node. Created by `open_state`."""

    def __init__(
        self,
        data_dir: Path,
        store: Store,
        identity: Identity,
        keyring: Keyring,
        tokens: TokenStore,
        *,
        is_keyring_new: bool,
    ) -> None:
        """Use what was loaded; `is_keyring_new`: the key file in the directory, if any, has an earlier keyring."""
        self.data_dir = data_dir
        self.store = store
        self.identity = identity
        self.keyring = keyring
        self.tokens = tokens
        own = store.load_own()
        self.reserve = own.reserve
        self.left = own.left
        self.tag_changes: dict[str, str | None] = dict(own.tag_changes)
        self.contacts = store.load_contacts()
        self.seeds = store.load_seeds()
        self.files = DataFiles(store, identity, lambda: self.keyring, self._has_admin_token)
        self._write_failure = ""
        """Why the last write of the queue failed; empty if it succeeded."""
        self._contacts: dict[MemberId, tuple[Contact, float] | None] = {}
        self._revocations: dict[MemberId, RevocationMerged | None] = {}
        self._forgotten_names: dict[MemberId, None] = {}
        self._reserve: int | None = None
        self._left: bool | None = None
        self._keyring_changed = False
        self._is_keyring_new = is_keyring_new
        self._queued = 0
        self._written = 0
        self._work = trio.Event()
        self._done = trio.Event()
        self._awaited = trio.Event()
        """Set by `flush`: somebody waits for the next write."""

    @property
    def failure(self) -> str:
        """Why some state cannot be stored now; empty if all can."""
        if self.store.failure:
            return f"state cannot be stored: {self.store.failure}"
        return f"the data directory is not whole: {self.files.failure}" if self.files.failure else ""

    def _has_admin_token(self) -> bool:
        return any(held.stored.name == ADMIN_TOKEN_NAME for held in self.tokens.list())

    # --- queueing -------------------------------------------------------------------------------

    def put(self, effect: PersistEffect) -> None:
        """Queue an effect that persists; it replaces a queued one about the same subject."""
        match effect:
            case PersistReserve(incarnation):
                self._reserve = incarnation
            case PersistPresence(left):
                self._left = left
            case PersistContact(contact):
                self._contacts[contact.id] = (contact, time.time())
            case ForgetContact(id):
                self._contacts[id] = None
            case RevocationMerged(revocation):
                self._revocations[revocation.subject] = effect
            case RevocationDropped(id):
                self._revocations[id] = None
        self._wake()

    def put_presence(self, *, left: bool) -> None:
        """Queue whether this node has left."""
        self._left = left
        self._wake()

    def put_forgotten_name(self, id: MemberId) -> None:
        """Queue that a peer's display name is deleted."""
        self._forgotten_names[id] = None
        self._wake()

    def put_keyring(self, keyring: Keyring) -> None:
        """Queue the keyring, which is written as it is by then."""
        self.keyring = keyring
        self._keyring_changed = True
        self._wake()

    def _wake(self) -> None:
        self._queued += 1
        self._work.set()

    async def flush(self, done: str = "") -> None:
        """Return when all that was queued is on the disk.

        Raises:
            StoreError: it could not be written; the text begins with `done`, what has happened all the same.
        """
        wanted = self._queued
        self._awaited.set()
        while self._written < wanted:
            await self._done.wait()
            if self._write_failure:
                raise StoreError(
                    f"{done}, but this is not stored: {self._write_failure}" if done else self._write_failure
                )

    # --- writing --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Write the queue until cancelled; after a failure try again every 5 s, and at each `flush`."""
        while True:
            await self._work.wait()
            failed = not await self.write()
            if failed:
                self._awaited = trio.Event()
                with trio.move_on_after(RETRY_S):
                    await self._awaited.wait()

    async def write(self) -> bool:
        """Write what is queued now; return whether it is on the disk."""
        self._work = trio.Event()
        until = self._queued
        try:
            await self._write_all()
        except StoreError as error:
            self._write_failure = str(error)
            self._work.set()
        else:
            self._write_failure = ""
            self._written = until
        self._done.set()
        self._done = trio.Event()
        return not self._write_failure

    async def _write_all(self) -> None:
        if self._reserve is not None:
            reserve = self._reserve
            await self.store.save_reserve(reserve)
            self._reserve = None if self._reserve == reserve else self._reserve
        if self._left is not None:
            left = self._left
            await self.store.save_left(left)
            self._left = None if self._left == left else self._left
        if self._keyring_changed:
            self._keyring_changed = False
            try:
                await self.save_keyring(self.keyring)
            except BaseException:  # cancelled between database and file, too: `aclose` writes both
                self._keyring_changed = True
                raise
        await _drain(self._revocations, lambda queue: self.store.save_revocations(*_split(queue)))
        await _drain(self._forgotten_names, self.store.drop_display_names)
        await _drain(self._contacts, lambda queue: self.store.save_contacts(*_split(queue)))

    # --- saving at once -------------------------------------------------------------------------

    async def commit_start(self, incarnation: int) -> None:
        """Commit all that this start loaded and created, and reserve incarnations up to a step above `incarnation`.

        Nothing may be sent before it; nothing is lost after it.

        Raises:
            StoreError: the disk is full or failing.
        """
        await self.store.save_reserve(incarnation + RESERVE_STEP)
        await self.store.commit_start()
        await self.files.renew_key_file(is_keyring_new=self._is_keyring_new)

    def changed_tags(self, configured: Mapping[str, str]) -> dict[str, str]:
        """Return the configuration's tags with the changes made while the node ran, in this or a former run."""
        tags: dict[str, str | None] = {**configured, **self.tag_changes}
        return {key: value for key, value in tags.items() if value is not None}

    async def save_tags(self, changed: Mapping[str, str], deleted: Sequence[str]) -> None:
        """Store tags that were set and deleted while the node ran."""
        changes = {**self.tag_changes, **dict.fromkeys(deleted), **changed}
        await self.store.save_tag_changes(changes)
        self.tag_changes = changes

    async def save_revocation(self, revocation: Revocation) -> None:
        """Store a revocation before it is sent."""
        await self.store.save_revocations([RevocationMerged(revocation)])

    async def save_display_name(self, id: MemberId, name: str) -> None:
        """Store the display name that this node uses for a peer; an empty one is deleted.

        Raises:
            InvalidRequest: a new one beyond 32,768.
        """
        self._forgotten_names.pop(id, None)
        await self.store.save_display_name(id, name)

    async def save_keyring(self, keyring: Keyring) -> None:
        """Store a keyring, in the database and as the key file."""
        async with self.files.keyring_lock:
            await self.store.save_keyring(keyring.encode())
            await self.files.write_key_file(keyring)

    async def save_seeds(self, seeds: Sequence[str]) -> None:
        """Store the addresses that this node joins through."""
        await self.store.save_seeds(seeds)

    async def aclose(self) -> None:
        """Write what is queued, and close; before `commit_start` nothing of this start is kept."""
        with trio.CancelScope(shield=True):
            if self._written < self._queued:
                await self.write()
            await self.tokens.write_uses()
            try:
                self.store.close()
            except StoreError as error:
                _log.error("state was not stored at the end: %s", error)


async def _drain(queue: dict[MemberId, T], save: Callable[[dict[MemberId, T]], Awaitable[None]]) -> None:
    """Save what is queued by id; after an error it is queued again, unless a newer entry replaced it."""
    if not queue:
        return
    entries = dict(queue)
    queue.clear()
    try:
        await save(entries)
    except StoreError:
        queue.update(entries | queue)
        raise


def _split(entries: Mapping[MemberId, T | None]) -> tuple[list[T], list[MemberId]]:
    """Return the entries to save, and the ids of those to delete."""
    deleted = [id for id, value in entries.items() if value is None]
    return [value for value in entries.values() if value is not None], deleted


async def open_state(config: Config) -> State:
    """Open the data directory, and create at the first start what is missing; `State.commit_start` keeps it.

    Raises:
        StoreError: one sentence: in use, damaged, unreadable, or the disk is full.
        InvalidRequest: the key file is unreadable or of another cluster.
    """
    given = None if config.key_file is None else read_key_file(config.key_file)  # refused before anything is created
    store = Store.begin(config.data_dir)
    data_dir = store.path.parent
    try:
        if store.load_own().reserve and not (data_dir / IDENTITY_FILE_NAME).exists():
            _log.warning("%s is gone: this node begins as a new member", data_dir / IDENTITY_FILE_NAME)
        identity = open_identity(data_dir, unix_ms(), os.urandom)
        tokens = await open_tokens(data_dir, store, os.urandom)
        keyring, changed = await _open_keyring(config, store, given)
        if changed:
            await store.save_keyring(keyring.encode())
        return State(data_dir, store, identity, keyring, tokens, is_keyring_new=changed)
    except BaseException:
        store.close()
        raise


def read_stored_keyring(config: Config, store: Store) -> tuple[Keyring | None, bool]:
    """Return the keyring in the database, if any, and whether it is stored in an older format.

    Raises:
        StoreError: it is damaged.
    """
    blob = store.load_keyring()
    try:
        return read_keyring(blob) if blob is not None else (None, False)
    except MalformedMessage as error:
        raise StoreError(f"the keyring in {config.data_dir} is damaged: {error}") from None


def check_cluster(config: Config, store: Store, stored: Keyring, given: Keyring) -> None:
    """Check that a key file is that of the node's cluster, unless the node has always been alone.

    Raises:
        InvalidRequest: it belongs to another cluster.
    """
    if stored.cluster_id != given.cluster_id and (not store.load_own().is_lone or store.load_revocations()):
        raise InvalidRequest(
            f"{config.data_dir} belongs to cluster {format_ulid(stored.cluster_id)}, and {config.key_file} is the key "
            f"file of {format_ulid(given.cluster_id)}: give this node its own key file, or another --data-dir"
        )


async def _open_keyring(config: Config, store: Store, given: Keyring | None) -> tuple[Keyring, bool]:
    """Return the keyring, and whether it differs from the one on disk."""
    held, is_older = read_stored_keyring(config, store)
    if given is None:
        if held is not None:
            return held, is_older
        lost = store.path.parent / KEY_FILE_NAME
        if lost.exists():  # the database was moved away: the node stays in its cluster
            return read_key_file(lost), True
        keyring = Keyring.generate(unix_ms(), os.urandom)
        await store.save_lone(True)
        _log.info("created a new cluster: nodes with a copy of %s can join it", store.path.parent / KEY_FILE_NAME)
        return keyring, True
    if held is None:
        return given, True
    check_cluster(config, store, held, given)
    if held.cluster_id != given.cluster_id:
        await _drop_cluster(store, given, config.key_file)
        return given, True
    is_changed = held.merge(given)
    if given.primary not in held.key_ids:
        stale, own = given.primary.hex(), held.primary.hex()
        _log.info("the key in use in %s (%s) is older than this node's (%s): ignored", config.key_file, stale, own)
    return held, is_changed or is_older


async def _drop_cluster(store: Store, given: Keyring, given_file: Path | None) -> None:
    """Remove what binds a node to the cluster that it made itself: it begins in that of a given key file.

    The former key file is set aside, unless the given one was put in its place: a crash could leave it beside the new
    keyring.
    """
    await store.save_lone(False)
    await store.save_left(False)
    former = store.path.parent / KEY_FILE_NAME
    if given_file is None or file_number(given_file) != file_number(former):
        set_aside(former)
    _log.warning(
        "this node made a separate cluster when it first started, which nobody joined: it is in cluster %s from now on",
        format_ulid(given.cluster_id),
    )


def read_key_file(path: Path) -> Keyring:
    """Read the key file that a node is started with.

    Raises:
        InvalidRequest: one sentence that names it: there is none, unreadable, open to others, or no key file.
    """
    try:
        raw = read_node_secret(path, KEY_FILE_SIZE_MAX)
    except StoreError as error:
        raise InvalidRequest(f"the key file {error}") from None
    if raw is None:
        raise InvalidRequest(
            f"there is no key file {path}: make a new cluster's with `shoal keys new {quote_path(path)}`, "
            "or copy that of a member"
        )
    try:
        return parse_key_file(decode_text(raw))
    except InvalidRequest as error:
        raise InvalidRequest(f"{path}: {error}") from None
    except ValueError as error:
        raise InvalidRequest(f"{path} is no key file: it is {error}") from None
