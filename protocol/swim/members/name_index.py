"""The index from names to member ids.

When several members use the same name, a live member owns it, and among those the one with the smaller (older) id. If
none is live, the newest owns it. The others are shown as `name~last4`, with the last four characters of their id.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, MutableMapping, Sequence

from shoal.protocol.member_names import SUFFIX_LENGTH, find_by_id, find_by_name
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import ULID_TEXT_LENGTH, MemberId, format_ulid, parse_ulid

Rank = tuple[bool, MemberId]
"""(whether the member is gone, its id). Live members sort first."""
Lookup = Callable[[MemberId], Member | None]
"""Returns a member on the list."""


def suffixed_name(member: Member) -> str:
    """Return `name~last4`, the name shown for a member when another member owns its name."""
    return f"{member.record.name}~{format_ulid(member.id)[-SUFFIX_LENGTH:]}"


class NameIndex:
    """Member ids by name, sorted by rank.

    The lists are kept sorted because thousands of identities can share one name, and searching them on every change or
    listing would stall the node.
    """

    __slots__ = ("_claimants", "_spellings")

    def __init__(self, names: MutableMapping[str, Sequence[Rank]] | None = None) -> None:
        """Start with an overlay of the names of a shared view."""
        self._claimants = names or {}
        """Sorted by rank. A tuple belongs to the shared view, and is copied before its first change."""
        self._spellings: dict[str, dict[str, None]] | None = None
        """Names that contain uppercase, by their lowercase form. Built on first use, so that simulated nodes don't each
        scan the shared view."""

    def _writable(self, name: str) -> list[Rank]:
        claimants = self._claimants.get(name, ())
        if isinstance(claimants, list):
            return claimants
        own = self._claimants[name] = list(claimants)
        self._add_spelling(name)
        return own

    def _add_spelling(self, name: str) -> None:
        lower = name.lower()
        if self._spellings is not None and lower != name:
            self._spellings.setdefault(lower, {})[name] = None

    def _remove_spelling(self, name: str) -> None:
        lower = name.lower()
        if self._spellings is None or lower == name:
            return
        spelled = self._spellings[lower]
        del spelled[name]
        if not spelled:
            del self._spellings[lower]

    def add(self, name: str, id: MemberId, *, live: bool) -> None:
        """Add a member under a name."""
        insort(self._writable(name), (not live, id))

    def discard(self, name: str, id: MemberId, *, live: bool) -> None:
        """Remove a member from a name. `live` must be the value that it was added with."""
        rank = (not live, id)
        claimants = self._claimants.get(name, ())
        index = bisect_left(claimants, rank)
        if index == len(claimants) or claimants[index] != rank:
            return
        if len(claimants) == 1:
            del self._claimants[name]
            self._remove_spelling(name)
        else:
            del self._writable(name)[index]

    def ids(self, name: str) -> tuple[MemberId, ...]:
        """Return the ids of all members that use a name."""
        return tuple(id for _, id in self._claimants.get(name, ()))

    def holder(self, name: str) -> MemberId | None:
        """Return the id of the member that owns a name, live or not."""
        claimants = self._claimants.get(name)
        if not claimants:
            return None
        is_gone, id = claimants[0]
        return claimants[-1][1] if is_gone else id

    def gone(self, name: str, count: int) -> list[MemberId]:
        """Return the oldest `count` members that use a name and do not rank as live."""
        claimants = self._claimants.get(name, ())
        start = bisect_left(claimants, (True, b""))
        return [id for _, id in claimants[start : start + count]]

    def is_disputed(self, name: str) -> bool:
        """Return whether more than one live member uses a name."""
        claimants = self._claimants.get(name, ())
        return len(claimants) > 1 and not claimants[1][0]

    def find(self, text: str, get: Lookup) -> Member | None:
        """Find a member by id, name, `name~last4` or "name.region". A shared name finds its owner."""
        return find_by_id(text, get) or self._find_spelled(text, get, lambda name: (name,))

    def find_in_any_case(self, text: str, get: Lookup) -> Member | None:
        """Find a member like `find`, ignoring case. If several names match, the best rank wins."""
        return self._find_spelled(text, get, self._spelled)

    def _spelled(self, name: str) -> Sequence[str]:
        """Return the names in use that match this one ignoring case, best rank first."""
        if self._spellings is None:
            self._spellings = {}
            for known in self._claimants:
                self._add_spelling(known)
        lower = name.lower()
        names = [one for one in (lower, *self._spellings.get(lower, ())) if one in self._claimants]
        return sorted(names, key=lambda one: self._claimants[one][0])

    def _find_spelled(self, text: str, get: Lookup, spelled: Callable[[str], Sequence[str]]) -> Member | None:
        return find_by_name(
            text,
            holder=lambda name: self._find_named(name, get, spelled),
            suffixed=lambda name, suffix: self._find_suffixed(name, suffix, get, spelled),
            region_of=lambda member: dict(member.record.tags).get("region"),
        )

    def _find_named(self, name: str, get: Lookup, spelled: Callable[[str], Sequence[str]]) -> Member | None:
        for one in spelled(name):
            holder = self.holder(one)
            if holder is not None and (member := get(holder)) is not None:
                return member
        return None

    def _find_suffixed(
        self, name: str, suffix: str, get: Lookup, spelled: Callable[[str], Sequence[str]]
    ) -> Member | None:
        try:
            end = parse_ulid(suffix.rjust(ULID_TEXT_LENGTH, "0"))[-2:]
        except ValueError:
            return None
        for id in (id for one in spelled(name) for id in self.ids(one)):
            if id.endswith(end) and format_ulid(id)[-SUFFIX_LENGTH:] == suffix:  # formats only likely matches
                return get(id)
        return None
