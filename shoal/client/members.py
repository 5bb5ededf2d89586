"""Finds a member in an agent's member list."""

from collections.abc import Iterable

from shoal.api.native.answers import MemberAnswer
from shoal.protocol.member_names import Label, find_listed


def find_member(text: str, members: Iterable[MemberAnswer]) -> MemberAnswer | None:
    """Return the member that the agent would choose for a name, `name.region` or ID."""
    return find_listed(text, members, lambda one: Label(one["id"], one["name"], one["region"]))
