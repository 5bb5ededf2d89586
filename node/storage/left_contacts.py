"""Marks the contacts that were forced to leave or were replaced. Each is a row of `meta`, under `left_contact:<ID>`."""

from contextlib import suppress

from shoal.node.storage.store import Store
from shoal.node.storage.write_queue import Durability, Urgency
from shoal.protocol.ulid import MemberId, format_ulid, parse_ulid

_PREFIX = "left_contact:"


def load_left_contacts(store: Store) -> set[MemberId]:
    """Read the marked IDs. A damaged row is skipped, which only adds a name to the report of a key rotation."""
    ids = set()
    for (key,) in store.read("SELECT key FROM meta WHERE key GLOB ?", (f"{_PREFIX}*",)):
        with suppress(ValueError, TypeError):
            ids.add(MemberId(parse_ulid(key.removeprefix(_PREFIX))))
    return ids


def put_left_contact(store: Store, id: MemberId, *, has_left: bool) -> None:
    """Queue a mark, or its deletion."""
    store.put_meta(_PREFIX + format_ulid(id), True if has_left else None, Durability.CRASH, Urgency.SOON)
