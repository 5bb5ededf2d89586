"""Lists of names for the texts of violations."""

from collections.abc import Iterable

from shoal.simulations.histories.truth import Member


def join(names: Iterable[str]) -> str:
    """Return the names in order, or "nobody"."""
    return ", ".join(sorted(names)) or "nobody"


def names_of(members: Iterable[Member]) -> str:
    """Return the members' names in order, or "nobody"."""
    return join(member.name for member in members)
