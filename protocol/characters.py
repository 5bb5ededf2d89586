"""The characters that are forbidden in text that is sent, signed or stored.

The list is fixed, so that it is the same under every Python version. `str.isprintable` and `str.lower` depend on the
interpreter's Unicode tables: U+1FAE8 is unassigned in 3.11 and an emoji in 3.12. If members used them, one would reject
a record that another had signed, and their lists would never converge.

The list covers control and format characters, direction marks, surrogates and noncharacters. Code that displays text
escapes it separately (`protocol.escape`).
"""

import re
from typing import NamedTuple


class Refused(NamedTuple):
    """An inclusive range of forbidden code points."""

    first: int
    last: int
    meaning: str


REFUSED = (
    Refused(0x0000, 0x001F, "control character"),
    Refused(0x007F, 0x009F, "control character"),
    Refused(0x00AD, 0x00AD, "soft hyphen"),
    Refused(0x0600, 0x0605, "Arabic format character"),
    Refused(0x061C, 0x061C, "bidirectional control character"),
    Refused(0x06DD, 0x06DD, "Arabic format character"),
    Refused(0x070F, 0x070F, "Syriac format character"),
    Refused(0x0890, 0x0891, "Arabic format character"),
    Refused(0x08E2, 0x08E2, "Arabic format character"),
    Refused(0x180E, 0x180E, "Mongolian format character"),
    Refused(0x200B, 0x200D, "zero-width character"),
    Refused(0x200E, 0x200F, "bidirectional control character"),
    Refused(0x2028, 0x2028, "line separator"),
    Refused(0x2029, 0x2029, "paragraph separator"),
    Refused(0x202A, 0x202E, "bidirectional control character"),
    Refused(0x2060, 0x2065, "zero-width character"),
    Refused(0x2066, 0x2069, "bidirectional control character"),
    Refused(0x206A, 0x206F, "deprecated format character"),
    Refused(0xD800, 0xDFFF, "lone surrogate"),
    Refused(0xFDD0, 0xFDEF, "noncharacter"),
    Refused(0xFEFF, 0xFEFF, "byte order mark"),
    Refused(0xFFF9, 0xFFFB, "annotation character"),
    Refused(0x110BD, 0x110BD, "Kaithi format character"),
    Refused(0x110CD, 0x110CD, "Kaithi format character"),
    Refused(0x13430, 0x1343F, "hieroglyphic format character"),
    Refused(0x1BCA0, 0x1BCA3, "shorthand format character"),
    Refused(0x1D173, 0x1D17A, "musical format character"),
    Refused(0xE0000, 0xE007F, "tag character"),
    *(Refused(plane << 16 | 0xFFFE, plane << 16 | 0xFFFF, "noncharacter") for plane in range(17)),
)
"""This table is part of the protocol (docs/protocol.md). It does not follow new Unicode versions."""

_REFUSED = re.compile("[{}]".format("".join(f"\\U{one.first:08x}-\\U{one.last:08x}" for one in REFUSED)))

_OTHER_SPACE = re.compile(r"[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]")
_PRIVATE_USE = re.compile(r"[\ue000-\uf8ff\U000f0000-\U0010ffff]")

_LOWER = {code: code | 0x20 for code in range(ord("A"), ord("Z") + 1)}


def find_refused(text: str) -> str | None:
    """Describe the first forbidden character, as in "U+00AD (soft hyphen)". Return None if there is none."""
    if text.isascii() and text.isprintable():  # the common case, and the same in every Python
        return None
    found = _REFUSED.search(text)
    if found is None:
        return None
    code = ord(found[0])
    return next(f"U+{code:04X} ({one.meaning})" for one in REFUSED if one.first <= code <= one.last)


def is_printable(text: str) -> bool:
    """Like `str.isprintable`, but the same in every Python, because unassigned code points count as printable.

    That excludes the forbidden characters, private-use characters, and spaces other than U+0020.
    """
    if text.isascii():
        return text.isprintable()
    return not (_REFUSED.search(text) or _OTHER_SPACE.search(text) or _PRIVATE_USE.search(text))


def fold_name(name: str) -> str:
    """Lowercase A to Z only. The case mapping of other characters depends on the Python version."""
    return name.lower() if name.isascii() else name.translate(_LOWER)
