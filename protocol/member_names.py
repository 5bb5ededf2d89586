"""The rule that decides which member a user means.

A user can give an ID, a name, `name~last4` (the name and the last four characters of the ID), or either of the last two
followed by `.region`. Names can contain dots, so `n1.global` could be a name, or the member `n1` in the region
`global`. The forms are therefore tried in the order above, each on all members before the next, and a member that is
named `n1.global` wins. Regions contain no dots.

The engine searches its index of names, while clients and embedding programs search a copy of the member list. Both
supply only the lookups, and share the rule.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from shoal.protocol.ulid import ULID_TEXT_LENGTH, MemberId, format_ulid, parse_ulid

SUFFIX_LENGTH = 4


class Label(NamedTuple):
    """A member as a list shows it."""

    id: str
    name: str
    """It has a suffix if another member owns the name."""
    region: str | None
    """None if it is unknown."""


def find_by_id[T](text: str, get: Callable[[MemberId], T | None]) -> T | None:
    """Find a member by its ID, in either case."""
    if len(text) != ULID_TEXT_LENGTH:
        return None
    try:
        id = MemberId(parse_ulid(text))
    except ValueError:
        return None
    return get(id)


def find_by_name[T](
    text: str,
    holder: Callable[[str], T | None],
    suffixed: Callable[[str, str], T | None],
    region_of: Callable[[T], str | None],
) -> T | None:
    """Find a member by any form of its name.

    Args:
        text: What the user gave.
        holder: Returns the member that owns a name.
        suffixed: Returns the member that uses a name, and whose ID ends in an uppercase suffix.
        region_of: Returns a member's region.
    """

    def named(shown: str) -> T | None:
        name, tilde, suffix = shown.rpartition("~")
        return suffixed(name, suffix.upper()) if tilde else holder(shown)

    if (member := named(text)) is not None:
        return member
    shown, dot, region = text.rpartition(".")
    member = named(shown) if dot else None
    return member if member is not None and region_of(member) == region else None


def find_listed[T](text: str, members: Iterable[T], label_of: Callable[[T], Label]) -> T | None:
    """Find a member in a list, by ID or by any form of its name."""
    labeled = [(label_of(member), member) for member in members]

    def first(matches: Callable[[Label], bool]) -> T | None:
        return next((member for label, member in labeled if matches(label)), None)

    def with_id(id: MemberId) -> T | None:
        wanted = format_ulid(id)
        return first(lambda label: label.id == wanted)

    def holder(name: str) -> T | None:
        return first(lambda label: label.name == name)

    def suffixed(name: str, suffix: str) -> T | None:
        return first(lambda label: label.name.partition("~")[0] == name and label.id[-SUFFIX_LENGTH:] == suffix)

    if (member := find_by_id(text, with_id)) is not None:
        return member
    return find_by_name(text, holder, suffixed, lambda member: label_of(member).region)
