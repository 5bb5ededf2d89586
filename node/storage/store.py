"""What a node keeps between two runs: one SQLite database, written in a thread.

`load_*` reads the disk, and is for the start. `save_*` returns when the change is on the disk: after that no kill -9
and no power cut undoes it. (States of TTL checks are saved without an fsync, as they change often and are valid for
seconds: a power cut may take them.) Saves are applied in the order of the calls; those that wait while one is written
are written together, with one fsync for all.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import trio

from shoal.node.storage.database import Database, Statement
from shoal.node.storage.error import StoreError, damage_sentence
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact, RevocationMerged
from shoal.protocol.swim.members.address_book import CONTACTS_MAX
from shoal.protocol.ulid import MemberId

ADDRESSES_MAX = 256
"""Seeds: far more than a node dials at a start."""
DISPLAY_NAMES_MAX = CONTACTS_MAX
TOKENS_MAX = 256
"""Each is compared at each request that needs one, without an early end, so the table must stay small."""
TRIM_EVERY = 1_024
"""Contacts saved between two counts of them: a count reads the whole index."""


@dataclass(frozen=True, slots=True)
class OwnState:
    """The node's state from its former run."""

    reserve: int = 0
    """Incarnations below this may have been used; 0 at the first start."""
    left: bool = False
    """Whether it left by a command: it stays out until it is asked to join."""
    tag_changes: Mapping[str, str | None] = field(default_factory=dict)
    """Tags set while it ran, and deleted ones as None; they override the configuration's."""
    is_lone: bool = False
    """Whether it made its cluster itself, and has never known another member."""


@dataclass(frozen=True, slots=True)
class StoredToken:
    """A token as stored, without its secret. Times are unix seconds."""

    hash: bytes
    """32 bytes."""
    name: str
    scopes: tuple[str, ...]
    created_at: float
    expires_at: float | None = None
    last_used_at: float | None = None


class Store(Database):
    """Loads and saves the node's state by name."""

    _contacts_saved = 0

    # --- the node itself ------------------------------------------------------------------------

    def load_own(self) -> OwnState:
        """Read the node's state from its former run."""
        rows = dict(self._read("SELECT key, value FROM meta"))
        reserve, left = rows.get("reserve", 0), rows.get("left", 0)
        if not (isinstance(reserve, int) and reserve >= 0 and left in (0, 1)):
            raise StoreError(damage_sentence("meta holds values that were never written", self._path))
        return OwnState(reserve, bool(left), self._read_tag_changes(rows.get("tags", b"{}")), rows.get("lone") == 1)

    def _read_tag_changes(self, stored: object) -> dict[str, str | None]:
        try:
            changes = json.loads(stored) if isinstance(stored, bytes) else None
        except ValueError:
            changes = None
        if not isinstance(changes, dict) or not all(isinstance(value, str | None) for value in changes.values()):
            raise StoreError(damage_sentence("meta holds values that were never written", self._path))
        return changes

    async def save_reserve(self, incarnation: int) -> None:
        """Store that incarnations below this one may have been used."""
        await self._save_meta("reserve", incarnation)

    async def save_left(self, left: bool) -> None:
        """Store whether the node left by a command."""
        await self._save_meta("left", int(left))

    async def save_lone(self, is_lone: bool) -> None:
        """Store whether the node made its cluster itself; the first contact that is saved ends this."""
        await self._save_meta("lone", int(is_lone))

    def load_display_name(self) -> str | None:
        """Read the display name that this node got while it ran; None if it got none."""
        rows = self._read("SELECT value FROM meta WHERE key = 'display_name'")
        if rows and not isinstance(rows[0][0], str):
            raise StoreError(damage_sentence("meta holds values that were never written", self._path))
        return rows[0][0] if rows else None

    async def save_own_display_name(self, name: str) -> None:
        """Store the display name that this node got while it ran."""
        await self._save(("INSERT OR REPLACE INTO meta VALUES ('display_name', ?)", (name,)))

    async def save_tag_changes(self, changes: Mapping[str, str | None]) -> None:
        """Store which tags were set or (None) deleted while the node ran, in place of the former changes."""
        await self._save_meta("tags", json.dumps(dict(changes), ensure_ascii=False).encode())

    def load_license(self) -> str | None:
        """Read the renewal of the license that was applied while the node ran; None if there was none."""
        rows = self._read("SELECT value FROM meta WHERE key = 'license'")
        try:
            return rows[0][0].decode() if rows else None
        except (AttributeError, UnicodeDecodeError):
            raise StoreError(damage_sentence("meta holds values that were never written", self._path)) from None

    async def save_license(self, text: str) -> None:
        """Store a renewal of the license, as the text of its file."""
        await self._save_meta("license", text.encode())

    async def _save_meta(self, key: str, value: int | bytes) -> None:
        await self._save(("INSERT OR REPLACE INTO meta VALUES (?, ?)", (key, value)))

    def load_keyring(self) -> bytes | None:
        """Read the encoded keyring; None at the first start."""
        rows = self._read("SELECT blob FROM keyring")
        return rows[0][0] if rows else None

    async def save_keyring(self, blob: bytes) -> None:
        """Store the encoded keyring."""
        await self._save(("INSERT OR REPLACE INTO keyring VALUES (1, ?)", (blob,)))

    # --- other members --------------------------------------------------------------------------

    def load_contacts(self) -> list[Contact]:
        """Read the address book, the contact that was silent for the longest time first."""
        rows = self._read(
            "SELECT id, public_key, name, host, port, incarnation, member_s FROM "
            "(SELECT * FROM contacts ORDER BY member_s DESC, last_seen DESC LIMIT ?) ORDER BY last_seen",
            (CONTACTS_MAX,),
        )
        return [
            Contact(MemberId(id_), public_key, name, Address(host, port), incarnation, member_s)
            for id_, public_key, name, host, port, incarnation, member_s in rows
        ]

    async def save_contacts(self, kept: Iterable[tuple[Contact, float]], forgotten: Iterable[MemberId] = ()) -> None:
        """Store contacts, each with when it was last heard from (unix seconds), and delete others; all or none."""
        kept = list(kept)
        statements: list[Statement] = [
            (
                "INSERT OR REPLACE INTO contacts VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
                (
                    at.id,
                    at.public_key,
                    at.name,
                    at.address.host,
                    at.address.port,
                    at.incarnation,
                    last_seen,
                    at.member_s,
                ),
            )
            for at, last_seen in kept
        ]
        statements += [("DELETE FROM contacts WHERE id = ?", (id_,)) for id_ in forgotten]
        if kept:
            statements.append(("UPDATE meta SET value = 0 WHERE key = 'lone'", ()))
        self._contacts_saved += len(kept)
        if self._contacts_saved >= TRIM_EVERY:
            self._contacts_saved = 0
            statements.append(_TRIM_CONTACTS)
        await self._save(*statements)

    def load_seeds(self) -> list[str]:
        """Read the addresses that this node joined through, in their order."""
        return [address for (address,) in self._read("SELECT address FROM seeds ORDER BY position")]

    async def save_seeds(self, addresses: Sequence[str]) -> None:
        """Store the seeds in place of the former ones.

        Raises:
            InvalidRequest: more than 256.
        """
        await self._save(*_replace_addresses("seeds", addresses))

    def load_revocations(self) -> list[bytes]:
        """Read the signed revocations, raw."""
        return [raw for (raw,) in self._read("SELECT raw FROM revocations ORDER BY id")]

    def load_former_members(self) -> dict[MemberId, float]:
        """Read which revoked ids were members here, and for how many seconds."""
        rows = self._read("SELECT id, member_s FROM revocations WHERE member_s IS NOT NULL")
        return {MemberId(id_): float(member_s) for id_, member_s in rows}

    async def save_revocations(self, taken: Iterable[RevocationMerged], dropped: Iterable[MemberId] = ()) -> None:
        """Store revocations, none in place of one with a larger version; delete those of other ids."""
        rows = ((one.revocation.subject, one.revocation.version, one.revocation.raw, one.member_s) for one in taken)
        await self._save(
            *((_KEEP_REVOCATION, row) for row in rows),
            *(("DELETE FROM revocations WHERE id = ?", (id,)) for id in dropped),
        )

    def load_display_names(self) -> dict[MemberId, str]:
        """Read the display names that this node uses for peers."""
        return {MemberId(id_): name for id_, name in self._read("SELECT id, name FROM display_names")}

    async def drop_display_names(self, ids: Iterable[MemberId]) -> None:
        """Delete the display names of some peers; an unknown id is no error."""
        await self._save(*(("DELETE FROM display_names WHERE id = ?", (id,)) for id in ids))

    async def save_display_name(self, id: MemberId, name: str) -> None:
        """Store the display name that this node uses for a peer; an empty one is deleted.

        Raises:
            InvalidRequest: a new one beyond 32,768.
        """
        if not name:
            await self._save(("DELETE FROM display_names WHERE id = ?", (id,)))
            return
        await self._check_room("display_names", "id", id, DISPLAY_NAMES_MAX)
        await self._save(("INSERT OR REPLACE INTO display_names VALUES (?, ?)", (id, name)))

    # --- tokens ---------------------------------------------------------------------------------

    def load_tokens(self) -> list[StoredToken]:
        """Read all tokens, the oldest first."""
        rows = self._read(
            "SELECT hash, name, scopes, created_at, expires_at, last_used_at FROM tokens ORDER BY created_at, hash"
        )
        return [
            StoredToken(hash_, name, tuple(scopes.split()), created_at, expires_at, last_used_at)
            for hash_, name, scopes, created_at, expires_at, last_used_at in rows
        ]

    async def save_token(self, token: StoredToken) -> None:
        """Store a token, replacing one of the same hash.

        Raises:
            InvalidRequest: a new one beyond 256, or a scope with a space in it.
        """
        if any(len(scope.split()) != 1 for scope in token.scopes):
            raise InvalidRequest("a scope is one word")
        await self._check_room("tokens", "hash", token.hash, TOKENS_MAX)
        row = (token.hash, token.name, " ".join(token.scopes), token.created_at, token.expires_at, token.last_used_at)
        await self._save(("INSERT OR REPLACE INTO tokens VALUES (?, ?, ?, ?, ?, ?)", row))

    async def touch_tokens(self, used_at: Mapping[bytes, float]) -> None:
        """Store when tokens, by their hashes, were last used (unix seconds); an unknown hash is no error."""
        await self._save(
            *(("UPDATE tokens SET last_used_at = ? WHERE hash = ?", (at, hash)) for hash, at in used_at.items())
        )

    async def delete_token(self, hash: bytes) -> None:
        """Delete a token; an unknown hash is no error."""
        await self._save(("DELETE FROM tokens WHERE hash = ?", (hash,)))

    async def _check_room(self, table: str, key: str, value: bytes, rows_max: int) -> None:
        query = f"SELECT (SELECT count(*) FROM {table}), EXISTS (SELECT 1 FROM {table} WHERE {key} = ?)"
        rows = await trio.to_thread.run_sync(self._read, query, (value,), limiter=self._limiter)
        count, known = rows[0]
        if count >= rows_max and not known:
            raise InvalidRequest(f"{rows_max} {table.replace('_', ' ')} are held, no more is taken")


_KEEP_REVOCATION = (
    "INSERT INTO revocations VALUES (?, ?, ?, ?) ON CONFLICT (id) "
    "DO UPDATE SET version = excluded.version, raw = excluded.raw, member_s = coalesce(excluded.member_s, member_s) "
    "WHERE excluded.version >= version"
)
_TRIM_CONTACTS: Statement = (
    "DELETE FROM contacts WHERE id IN "
    "(SELECT id FROM contacts ORDER BY member_s DESC, last_seen DESC LIMIT -1 OFFSET ?)",
    (CONTACTS_MAX,),
)
"""Deletes the contacts that were members for the shortest time; the engine's address book has the same bound."""


def _replace_addresses(table: str, addresses: Sequence[str]) -> list[Statement]:
    if len(addresses) > ADDRESSES_MAX:
        raise InvalidRequest(f"{len(addresses)} {table}, at most {ADDRESSES_MAX}")
    return [
        (f"DELETE FROM {table}", ()),
        *((f"INSERT INTO {table} VALUES (?, ?)", row) for row in enumerate(addresses)),
    ]
