"""The rule for an unknown key in a definition, whether that comes from a file, a request or Python.

A service without checks always passes. If a check under a wrong key, such as `health_check`, were dropped, its service
would keep passing after it has died. An unknown key is therefore an error, unless it is a comment.
"""

from collections.abc import Iterable

from shoal.node.runtime.suggestion import WORD_LENGTH_MAX, find_typo, suggest
from shoal.protocol.catalog.fields import is_comment
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest


def reject_unknown_key(key: str, known: Iterable[str], what: str = "field") -> None:
    """Check a key that is not among the known ones.

    Raises:
        InvalidRequest: it is not a comment. The message suggests a known key, if one is similar.
    """
    if is_comment(key):
        return
    names = list(known)
    meant = find_typo(key, names)
    suggestion = f"; did you mean {meant!r}?" if meant else suggest(key[:WORD_LENGTH_MAX], names)
    raise InvalidRequest(f"unknown {what} {quote(key)}{suggestion}")
