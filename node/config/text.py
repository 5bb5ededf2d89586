"""Reading values, lists, tags and paths from flags and environment variables.

A shell removes quotes and line endings, but `docker run --env-file` passes them on, so a variable loses its whitespace
and its straight quotes. A flag loses only its whitespace. The agent and the client commands both read their input here,
so they agree on what it means. Every function raises ValueError for text that is malformed or ambiguous.
"""

import os
import re
import string
from datetime import date, time
from pathlib import Path

from shoal.node.config.secret_text import guard_path, resembles_secret
from shoal.protocol.escape import truncate
from shoal.protocol.url_mask import mask_if_url

PATH_LENGTH_MAX = 4096
FILE_NAME_LENGTH_MAX = 255
FOUND_LENGTH_MAX = 60
"""How many characters of an invalid value an error shows."""
BLANKS = string.whitespace + "\N{NO-BREAK SPACE}\N{ZERO WIDTH SPACE}\N{BYTE ORDER MARK}"

_QUOTATION_MARKS = tuple("\"'\u201c\u201d\u2018\u2019")
"""A path, an address or a tag key that starts with one of these was quoted by mistake, and is rejected."""
_QUOTED = re.compile("\"[^\"]*+\"|'[^']*+'")
_ITEM = re.compile(rf"""[ \t]*+(?:[^,\n="']*+=[ \t]*+)?(?:{_QUOTED.pattern})[^,\n]*+|[^,\n]++""")
"""An item of a list. A quote protects commas only at the start of the item or of its value, so O'Brien needs none."""
_SEVERAL_TAGS = re.compile(r"[\w.-]*+(?>[,; ] ?\w[\w.-]*+=[\w.-]++)++")
"""A value such as `web,zone=a`, which may be meant as the rest of a list of tags."""
_COMMENT = re.compile(r"\s#\s")
_CONTROL = re.compile(r"[\x00-\x1f]")
_STRING = re.compile(r"""(['"])((?>\\.|(?!\1).)*+)\1""")
"""A string in a `repr`: its quote, and its content."""


def quote_value(value: object) -> str:
    """Return a value for an error message, shortened if it is long, and hidden if it may be a secret."""
    if isinstance(value, date | time):
        return str(value)  # as written in TOML
    try:
        shown = repr(value)
    except ValueError:  # Python does not print integers of more than 4,300 digits
        return "a huge number"
    if resembles_secret(shown.lstrip("[b'\"")):
        return "a value that looks like a secret"
    shown = _STRING.sub(_mask_string, shown)
    return truncate(shown, FOUND_LENGTH_MAX)


def _mask_string(found: re.Match[str]) -> str:
    quote, content = found.groups()
    return quote + mask_if_url(content, hide_path=True) + quote


def unquote(text: str) -> str:
    """Remove the whitespace around a variable's value, and then one pair of straight quotes that encloses all of it."""
    text = text.strip(BLANKS)
    return text[1:-1] if _QUOTED.fullmatch(text) else text


def reject_comment(text: str) -> None:
    """Reject an unquoted value that ends in a comment, which some readers of environment files keep."""
    if _COMMENT.search(_QUOTED.sub("", text)):
        raise ValueError(f"{quote_value(text)} includes a comment: move it to its own line, or quote the value")


def find_items(text: str, last: re.Pattern[str] | None = None) -> list[str]:
    """Split a text at commas and line breaks outside quotes. Items are trimmed, and empty ones are dropped.

    An item that starts with a match of `last` extends to the end of the text.
    """
    items: list[str] = []
    for found in _ITEM.finditer(text):
        if last is not None and last.match(text, found.end() - len(found[0].lstrip(BLANKS))):
            return [*items, text[found.start() :].strip(BLANKS)]
        if item := found[0].strip(BLANKS):
            items.append(item)
    return items


def split_items(text: str, last: re.Pattern[str] | None = None) -> list[str]:
    """Like `find_items`, but remove the quotes that protect an item's commas."""
    return list(filter(None, map(unquote, find_items(text, last))))


def check_one_address(text: str) -> None:
    """Reject a list of addresses, or one with a quote: the resolver would take either for a DNS name."""
    if any(character in _QUOTATION_MARKS for character in text):
        raise ValueError(f"{quote_value(text)} is not host:port: it contains a quote")
    if re.search(r"[,;\s]", text):
        raise ValueError(f"{quote_value(text)} is not host:port: list each address separately")


def split_tag(text: str, *, is_listed: bool = False) -> tuple[str, str]:
    """Split KEY=VALUE at the first equals sign. The value may be empty.

    A flag's value is kept as written, apart from a line ending. It is trimmed only if the key has to be too, as in
    `role = web`. If the tag `is_listed` in a variable, where quotes protect commas, both parts are unquoted.
    """
    written, equals, value = text.rstrip("\r\n").partition("=")
    key = unquote(written) if is_listed else written.strip(BLANKS)
    if not equals or not key:
        advice = '; to put a comma in a value, write key="a,b"' if is_listed else ""
        raise ValueError(f"{quote_value(text)} is not key=value{advice}")
    if key.startswith(_QUOTATION_MARKS) or key.endswith(_QUOTATION_MARKS):
        raise ValueError(f"{quote_value(text)} is not key=value: remove the quotes from its key")
    if not is_listed:
        return key, value if key == written else value.strip(BLANKS)
    value = value.strip(BLANKS)
    if value.startswith('"') and not _QUOTED.match(value):
        raise ValueError(f"{quote_value(text)} has an unmatched quote")
    return key, unquote(value)


def doubt_tag(key: str, value: str) -> str:
    """Return a warning if one tag was probably meant as several, or else an empty string."""
    if "," not in key and not _SEVERAL_TAGS.fullmatch(value):
        return ""
    return f"{quote_value(f'{key}={value}')} is read as one tag with the key {quote_value(key)}"


def read_path(text: str, *, holds_secret: bool = False) -> Path:
    """Return a path with a leading `~` or `~user` expanded. See `guard_path` for `holds_secret`."""
    if not text or len(text) > PATH_LENGTH_MAX:
        raise ValueError(f"{quote_value(text)} is not a path of 1 to {PATH_LENGTH_MAX} characters")
    if any(len(name) > FILE_NAME_LENGTH_MAX for name in text.split("/")):
        raise ValueError(
            f"{quote_value(text)} is not a path: one of its components is longer than {FILE_NAME_LENGTH_MAX} characters"
        )
    if text.startswith(_QUOTATION_MARKS):  # as a relative path, "/data" would silently select an empty directory
        raise ValueError(f"{quote_value(text)} starts with a quote: remove the quotes, or write ./ before the path")
    if _CONTROL.search(text):
        raise ValueError(f"{quote_value(text)} is not a path: it contains a control character")
    try:
        os.fsencode(text)
        return guard_path(Path(text).expanduser() if text.startswith("~") else text, holds_secret=holds_secret)
    except UnicodeError:
        raise ValueError(f"{quote_value(text)} is not a path: the file system cannot encode it") from None
    except RuntimeError:
        user = quote_value(text.partition("/")[0])
        raise ValueError(f"cannot expand {user}: there is no such user or home directory; use the full path") from None
