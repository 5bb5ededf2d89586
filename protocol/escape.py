r"""Escaping of untrusted text for logs and terminals, so that it cannot add lines, move the cursor or change colors.

Unprintable characters are written as in a Python literal or Go's %q: `\n`, `\x1b`, `\u202e`, `\U000e0001`. That covers
control characters (C0, DEL, C1), line and paragraph separators, bidirectional marks, invisible characters, lone
surrogates, and spaces other than U+0020. Backslashes are doubled, so the output is unambiguous.
"""

_UNIT_BITS = 16
"""Size of a JSON escape. Larger code points need a surrogate pair."""
_CUT_MARK = "..."
_WORD_LENGTH_MAX = 64
"""A longer run of characters without a space is data, of which a part says more than nothing."""


def escape(text: str) -> str:
    """Escape unprintable characters and backslashes."""
    if "\\" not in text and text.isprintable():
        return text
    return "".join(char if char != "\\" and char.isprintable() else repr(char)[1:-1] for char in text)


def truncate(text: str, length_max: int) -> str:
    """Shorten a reason or the input that a message quotes. The cut is between words, and three dots follow it."""
    if len(text) <= length_max:
        return text
    space = text.rfind(" ", max(0, length_max - _WORD_LENGTH_MAX), length_max + 1)
    return text[: space if space > 0 else length_max] + _CUT_MARK


def fit(text: str, length_max: int) -> str:
    """Shorten a text as `truncate` does, for a field whose limit includes the three dots."""
    return text if len(text) <= length_max else truncate(text, length_max - len(_CUT_MARK))


def fit_bytes(text: str, size_max: int) -> str:
    """Shorten a text as `fit` does, for a limit in bytes of UTF-8. A lone surrogate becomes a question mark."""
    data = text.encode(errors="replace")
    if len(data) <= size_max:
        return data.decode()
    length_max = len(data[: size_max - len(_CUT_MARK)].decode(errors="ignore"))
    return truncate(data.decode(), length_max)


def quote(text: str) -> str:
    """Escape a log field's value, and quote it if it is empty or contains a space or a quote."""
    shown = escape(text)
    if shown and " " not in shown and '"' not in shown:
        return shown
    return '"{}"'.format(shown.replace('"', '\\"'))


def escape_json(document: str) -> str:
    """Return equivalent JSON in which every unprintable character is escaped, except newlines between values.

    JSON encoders need only escape C0 controls, so they may leave the other unprintable characters in strings.
    """
    if document.isprintable():
        return document
    return "".join(char if char.isprintable() or char == "\n" else _json_escape(char) for char in document)


def escape_json_to_ascii(document: str) -> str:
    """Return equivalent JSON that has only ASCII characters."""
    return "".join(char if char.isascii() else _json_escape(char) for char in document)


def _json_escape(char: str) -> str:
    code = ord(char)
    if code < 1 << _UNIT_BITS:
        return f"\\u{code:04x}"
    code -= 1 << _UNIT_BITS
    return f"\\u{0xD800 + (code >> 10):04x}\\u{0xDC00 + (code & 0x3FF):04x}"
