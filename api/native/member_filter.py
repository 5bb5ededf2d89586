"""The filters of the member list: by status, name and tags."""

import re
from collections.abc import Callable
from fnmatch import translate
from typing import Final

from shoal.api.facade.members import MemberView
from shoal.api.http.request import Query
from shoal.api.http.responses import quote_input
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

PARAMETERS: Final = ("name", "pretty", "status", "tag")
FILTERS_MAX: Final = 16
"""Names and tags in one request: each is compared with every member, and the failure detector waits meanwhile."""
NAME_LENGTH_MAX: Final = 160
"""Of a name to filter by: twice that of any member."""
_STATUSES: Final = {status.value: status for status in Status}


def read_filter(query: Query) -> Callable[[MemberView], bool] | None:
    """Return which members are wanted; None: all.

    `status` and `name` can be repeated for members that have any of them, `tag` for those that have all. A name may
    have `*` for any letters and `?` for one. A tag is `key=value`, or `key` for any value.

    Raises:
        InvalidRequest: an unknown parameter, which would show more members than were meant; an unknown status; too
                many names and tags; or too long a name.
    """
    for parameter in query.names:
        if parameter not in PARAMETERS:
            raise InvalidRequest(f"{quote_input(parameter)} is no filter: there are status, name and tag")
    statuses = {_read_status(text) for text in query.every("status")}
    names = query.every("name")
    tags = [tag.partition("=") for tag in query.every("tag")]
    if not (statuses or names or tags):
        return None
    if len(names) + len(tags) > FILTERS_MAX:
        raise InvalidRequest(f"{len(names) + len(tags)} names and tags to filter by, at most {FILTERS_MAX}")
    patterns = [_read_name(name) for name in names]

    def is_wanted(member: MemberView) -> bool:
        return (
            (not statuses or member.status in statuses)
            and (not names or any(pattern.match(member.name) for pattern in patterns))
            and all(key in member.tags and (not equals or member.tags[key] == value) for key, equals, value in tags)
        )

    return is_wanted


def _read_name(text: str) -> re.Pattern[str]:
    """Compile a name with `*` and `?`. A bracket stands for itself: some classes of letters take seconds to compile."""
    if len(text) > NAME_LENGTH_MAX:
        raise InvalidRequest(f"a name of {len(text)} characters to filter by, at most {NAME_LENGTH_MAX}")
    return re.compile(translate(text.replace("[", "[[]")))


def _read_status(text: str) -> Status:
    if text not in _STATUSES:
        raise InvalidRequest(f"{quote_input(text)} is no status: there are {', '.join(_STATUSES)}")
    return _STATUSES[text]
