"""Query parameters that filter the member list by status, name and tag."""

import re
from collections.abc import Callable, Mapping
from fnmatch import translate
from typing import Final

from shoal.api.facade.members import MemberView
from shoal.api.http.request import QueryParameters
from shoal.api.http.responses import quote_input
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

PARAMETERS: Final = ("name", "pretty", "status", "tag")
FILTERS_MAX: Final = 16
"""Names and tags per request. Each is compared with every member on the event loop."""
NAME_LENGTH_MAX: Final = 160
"""Twice the length of the longest member name."""
_STATUSES: Final = {status.value: status for status in Status}


def read_filter(query: QueryParameters) -> Callable[[MemberView], bool] | None:
    """Return a predicate for the query's filters, or None if it has none.

    A member must match any of the `status` values, any `name` pattern (with `*` and `?`), and every `tag` (`key=value`,
    or `key` for any value).

    Raises:
        InvalidRequest: if a limit is exceeded, or a status or parameter is unknown. Ignoring a misspelled filter would
            list too many members.
    """
    for parameter in query.names:
        if parameter not in PARAMETERS:
            raise InvalidRequest(f"unknown filter {quote_input(parameter)}: use status, name or tag")
    statuses = {_read_status(text) for text in query.every("status")}
    names = query.every("name")
    tags = [tag.partition("=") for tag in query.every("tag")]
    if not (statuses or names or tags):
        return None
    if len(names) + len(tags) > FILTERS_MAX:
        raise InvalidRequest(f"too many name and tag filters: {len(names) + len(tags)} (the limit is {FILTERS_MAX})")
    patterns = [_read_name(name) for name in names]

    def is_wanted(member: MemberView) -> bool:
        if statuses and member.status not in statuses:
            return False
        if patterns and not any(pattern.match(member.name) for pattern in patterns):
            return False
        return all(_has_tag(member.all_tags, *tag) for tag in tags)

    return is_wanted


def _has_tag(tags: Mapping[str, str], key: str, equals_sign: str, value: str) -> bool:
    if key not in tags:
        return False
    accepts_any_value = not equals_sign
    return accepts_any_value or tags[key] == value


def _read_name(text: str) -> re.Pattern[str]:
    """Compile a name pattern. Brackets are literal, because some character classes take seconds to compile."""
    if len(text) > NAME_LENGTH_MAX:
        raise InvalidRequest(f"the name filter is too long: {len(text)} characters (the limit is {NAME_LENGTH_MAX})")
    return re.compile(translate(text.replace("[", "[[]")))


def _read_status(text: str) -> Status:
    if text not in _STATUSES:
        raise InvalidRequest(f"unknown status {quote_input(text)}: use one of {', '.join(_STATUSES)}")
    return _STATUSES[text]
