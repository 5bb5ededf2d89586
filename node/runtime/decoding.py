"""Decoding the text of files and request bodies.

Text is UTF-8, with or without a byte order mark. Any other encoding is rejected by name, so that nothing is misread.
"""

import codecs
import re

_WIDE_ENCODINGS = {
    "UTF-32": re.compile(rb"\xff\xfe\0\0|\0\0\xfe\xff|(?:[\t-~]\0\0\0){2}|(?:\0\0\0[\t-~]){2}"),
    "UTF-16": re.compile(rb"\xff\xfe|\xfe\xff|(?:[\t-~]\0){2}|(?:\0[\t-~]){2}"),
}
"""How text in each encoding starts: with a byte order mark, or with two ASCII characters padded with zeros."""


class EncodingError(ValueError):
    """The bytes are not UTF-8. The message continues a sentence that starts with "the file is"."""

    def __init__(self, message: str, encoding: str = "") -> None:
        super().__init__(message)
        self.encoding = encoding
        """The name of the actual encoding, if it is certain."""


def decode_text(raw: bytes, errors: str = "strict") -> str:
    """Decode UTF-8 and drop the byte order mark. `errors` handles invalid bytes, as in `bytes.decode`.

    Raises:
        EncodingError: the text is UTF-16 or UTF-32, or has an invalid byte.
    """
    for name, start in _WIDE_ENCODINGS.items():
        if start.match(raw):
            raise EncodingError(f"{name}: save it as UTF-8", name)
    raw = raw.removeprefix(codecs.BOM_UTF8)
    try:
        return raw.decode(errors=errors)
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        raise EncodingError(
            f"not valid UTF-8 (byte {raw[error.start]:#x} on line {line}, perhaps Latin-1): save it as UTF-8"
        ) from None
