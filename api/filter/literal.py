"""Go's literals: quoted strings, and integers with an optional base prefix."""

import re
from typing import Final

INT_MIN: Final = -(1 << 63)
INT_MAX: Final = (1 << 63) - 1
CODE_POINT_MAX: Final = 0x10FFFF
SURROGATES: Final = range(0xD800, 0xE000)
REPLACEMENT: Final = "\N{REPLACEMENT CHARACTER}"

INVALID: Final = "invalid syntax"
OUT_OF_RANGE: Final = "value out of range"

_PLAIN_ESCAPES: Final = {"a": 7, "b": 8, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11, "\\": 92, '"': 34}
_ESCAPE: Final = re.compile(
    rb"""\\(?: (?P<plain>[abfnrtv\\"]) | (?P<octal>[0-3][0-7]{2}) | x(?P<byte>[0-9a-fA-F]{2})
            | (?P<unicode>u[0-9a-fA-F]{4} | U[0-9a-fA-F]{8}) ) | (?P<invalid>[\\"\n])""",
    re.VERBOSE,
)
_INTEGER: Final = re.compile(
    r"""(?P<sign>[+-]?)
    (?: 0[xX](?P<x>(?:_?[0-9a-fA-F])+) | 0[bB](?P<b>(?:_?[01])+) | 0[oO](?P<o>(?:_?[0-7])+)
      | 0(?P<zero>(?:_?[0-7])*) | (?P<decimal>[1-9](?:_?[0-9])*) )""",
    re.VERBOSE,
)
_BASES: Final = {"x": 16, "b": 2, "o": 8, "zero": 8, "decimal": 10}


def unquote(literal: str) -> str:
    """Return the value of "..." with escapes or `...` without; bytes that are not UTF-8 become lone surrogates.

    Raises:
        ValueError: for an unknown escape or a line break between double quotes.
    """
    inner = literal[1:-1]
    if literal[0] == "`":
        return inner.replace("\r", "")
    return _ESCAPE.sub(_unescape, inner.encode()).decode(errors="surrogateescape")


def _unescape(found: re.Match[bytes]) -> bytes:
    if found["plain"]:
        return bytes([_PLAIN_ESCAPES[found["plain"].decode()]])
    if found["octal"]:
        return bytes([int(found["octal"], 8)])
    if found["byte"]:
        return bytes([int(found["byte"], 16)])
    if found["invalid"] or (code := int(found["unicode"][1:], 16)) > CODE_POINT_MAX:
        raise ValueError(INVALID)
    return (REPLACEMENT if code in SURROGATES else chr(code)).encode()


def parse_integer(text: str) -> int:
    """Parse a signed 64-bit integer: decimal, 0x, 0b, 0o, or 0 before octal digits; `_` between digits.

    Raises:
        ValueError: with the message of Go's ParseInt, if it is malformed or too large.
    """
    found = _INTEGER.fullmatch(text)
    if found is None or found.lastgroup is None:
        raise ValueError(INVALID)
    digits = found[found.lastgroup].replace("_", "") or "0"
    number = int(found["sign"] + digits, _BASES[found.lastgroup])
    if not INT_MIN <= number <= INT_MAX:
        raise ValueError(OUT_OF_RANGE)
    return number
