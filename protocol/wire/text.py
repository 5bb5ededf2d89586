"""Which letters text on the wire may have: all but a fixed list, the same under every Python.

`str.isprintable` and `str.lower` go by the Unicode tables of the Python that runs: 3.11 holds U+1FAE8 for no letter,
3.12 for an emoji. Of two members that judge by them one refuses what the other signs, and their lists differ for ever.
So the list is written down here: what moves, turns, joins or hides text, and what is no letter at all. Whether there is
a glyph for a letter is no question of the wire. A display filters for itself (`protocol.escape`).
"""

import re
from typing import NamedTuple


class Refused(NamedTuple):
    """Code points that no text on the wire has, from the first to the last."""

    first: int
    last: int
    meaning: str


REFUSED = (
    Refused(0x0000, 0x001F, "control character"),
    Refused(0x007F, 0x009F, "control character"),
    Refused(0x00AD, 0x00AD, "soft hyphen"),
    Refused(0x0600, 0x0605, "Arabic format character"),
    Refused(0x061C, 0x061C, "mark of direction"),
    Refused(0x06DD, 0x06DD, "Arabic format character"),
    Refused(0x070F, 0x070F, "Syriac format character"),
    Refused(0x0890, 0x0891, "Arabic format character"),
    Refused(0x08E2, 0x08E2, "Arabic format character"),
    Refused(0x180E, 0x180E, "Mongolian format character"),
    Refused(0x200B, 0x200D, "character without width"),
    Refused(0x200E, 0x200F, "mark of direction"),
    Refused(0x2028, 0x2028, "line separator"),
    Refused(0x2029, 0x2029, "paragraph separator"),
    Refused(0x202A, 0x202E, "mark of direction"),
    Refused(0x2060, 0x2065, "character without width"),
    Refused(0x2066, 0x2069, "mark of direction"),
    Refused(0x206A, 0x206F, "deprecated format character"),
    Refused(0xD800, 0xDFFF, "half of a surrogate pair"),
    Refused(0xFDD0, 0xFDEF, "noncharacter"),
    Refused(0xFEFF, 0xFEFF, "byte order mark"),
    Refused(0xFFF9, 0xFFFB, "mark of an annotation"),
    Refused(0x110BD, 0x110BD, "Kaithi format character"),
    Refused(0x110CD, 0x110CD, "Kaithi format character"),
    Refused(0x13430, 0x1343F, "hieroglyphic format character"),
    Refused(0x1BCA0, 0x1BCA3, "shorthand format character"),
    Refused(0x1D173, 0x1D17A, "musical format character"),
    Refused(0xE0000, 0xE007F, "tag character"),
    *(Refused(plane << 16 | 0xFFFE, plane << 16 | 0xFFFF, "noncharacter") for plane in range(17)),
)
"""docs/protocol.md has the same. It changes with the version of the protocol alone, whatever Unicode adds."""

_REFUSED = re.compile("[{}]".format("".join(f"\\U{one.first:08x}-\\U{one.last:08x}" for one in REFUSED)))

_LOWER = {code: code | 0x20 for code in range(ord("A"), ord("Z") + 1)}


def find_refused(text: str) -> str | None:
    """Return what is the first refused letter of a text, as in "U+202E (mark of direction)"; None where none is."""
    if text.isascii() and text.isprintable():  # most are; of ASCII no table ever changes
        return None
    found = _REFUSED.search(text)
    if found is None:
        return None
    code = ord(found[0])
    return next(f"U+{code:04X} ({one.meaning})" for one in REFUSED if one.first <= code <= one.last)


def fold_name(name: str) -> str:
    """Return a name with A to Z in lower case; what the lower case of other letters is depends on the Python."""
    return name.lower() if name.isascii() else name.translate(_LOWER)
