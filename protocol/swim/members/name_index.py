"""Names people use for members. Membership is keyed by id; a name only points at one.

Of several members with one name the live one keeps it, then the one with the smaller (older) id; the
others are shown as `name~last4`, the last four letters of their id.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Mapping, Sequence

from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.overlay_dict import OverlayDict
from shoal.protocol.ulid import ULID_TEXT_LENGTH, MemberId, format_ulid, parse_ulid

SUFFIX_LENGTH = 4

Rank = tuple[bool, MemberId]
"""To a name: whether its bearer is gone, then its id. The smallest is the best."""
NO_NAMES: Mapping[str, Sequence[Rank]] = {}

Lookup = Callable[[MemberId], Member | None]
"""Returns a member on the list."""


class NameIndex:
    """Ids by the name in their record, the one with the best right to it first.

    Kept in order as members come and change, because nothing keeps ten thousand identities from bearing one name: to
    search the best among them at each change or listing would stop the node for minutes.
    """

    __slots__ = ("_claimants", "_spellings")

    def __init__(self, base: Mapping[str, Sequence[Rank]] = NO_NAMES) -> None:
        """Begin with names that others may begin with too."""
        self._claimants: OverlayDict[str, Sequence[Rank]] = OverlayDict(base)
        """In order of right; a tuple is shared, and copied before the first change."""
        self._spellings: dict[str, dict[str, None]] | None = None
        """Names borne by their lower case, where that is another. None until it is needed: ten thousand engines that
        begin with one shared view need not each go through its names."""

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
        """Note that a member bears a name."""
        insort(self._writable(name), (not live, id))

    def discard(self, name: str, id: MemberId, *, live: bool) -> None:
        """Note that a member, which was noted as live or not, no longer bears a name."""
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
        """Return all who bear a name."""
        return tuple(id for _, id in self._claimants.get(name, ()))

    def holder(self, name: str) -> MemberId | None:
        """Return the id with the best right to a name, live or not."""
        claimants = self._claimants.get(name)
        return claimants[0][1] if claimants else None

    def is_disputed(self, name: str) -> bool:
        """Return whether more than one live member bears a name."""
        claimants = self._claimants.get(name, ())
        return len(claimants) > 1 and not claimants[1][0]

    def shown(self, member: Member) -> str:
        """Return the member's name as it is shown beside its rivals."""
        name = member.record.name
        if self.holder(name) == member.id:
            return name
        return f"{name}~{format_ulid(member.id)[-SUFFIX_LENGTH:]}"

    def find(self, text: str, get: Lookup) -> Member | None:
        """Find by id, name, `name~last4` or "name.region"; of rivals, the one that keeps the name."""
        if len(text) == ULID_TEXT_LENGTH:
            try:
                member = get(MemberId(parse_ulid(text)))
            except ValueError:
                member = None
            if member is not None:
                return member
        return self._find_spelled(text, get, lambda name: (name,))

    def find_in_any_case(self, text: str, get: Lookup) -> Member | None:
        """Find as `find`, the name in upper or lower case: of several spellings, the best right decides."""
        return self._find_spelled(text, get, self._spelled)

    def _spelled(self, name: str) -> Sequence[str]:
        """List the names borne that differ from this one in case at most, the best right first."""
        if self._spellings is None:
            self._spellings = {}
            for known in self._claimants:
                self._add_spelling(known)
        lower = name.lower()
        names = [one for one in (lower, *self._spellings.get(lower, ())) if one in self._claimants]
        return sorted(names, key=lambda one: self._claimants[one][0])

    def _find_spelled(self, text: str, get: Lookup, spelled: Callable[[str], Sequence[str]]) -> Member | None:
        return (
            self._find_named(text, get, spelled)
            or self._find_suffixed(text, get, spelled)
            or self._find_in_region(text, get, spelled)
        )

    def _find_named(self, name: str, get: Lookup, spelled: Callable[[str], Sequence[str]]) -> Member | None:
        for one in spelled(name):
            holder = self.holder(one)
            if holder is not None and (member := get(holder)) is not None:
                return member
        return None

    def _find_suffixed(self, text: str, get: Lookup, spelled: Callable[[str], Sequence[str]]) -> Member | None:
        name, tilde, suffix = text.rpartition("~")
        if not tilde:
            return None
        try:
            end = parse_ulid(suffix.rjust(ULID_TEXT_LENGTH, "0"))[-2:]
        except ValueError:
            return None
        for id in (id for one in spelled(name) for id in self.ids(one)):
            if id.endswith(end) and format_ulid(id)[-SUFFIX_LENGTH:] == suffix.upper():  # few ids are written out
                return get(id)
        return None

    def _find_in_region(self, text: str, get: Lookup, spelled: Callable[[str], Sequence[str]]) -> Member | None:
        plain, dot, region = text.rpartition(".")
        if not dot:
            return None
        member = self._find_named(plain, get, spelled) or self._find_suffixed(plain, get, spelled)
        return member if member and dict(member.record.tags).get("region") == region else None
