"""Decoding the text of files and request bodies."""


class EncodingError(ValueError):
    """The bytes are not UTF-8. The message continues a sentence that starts with "the file is"."""


def decode_text(raw: bytes) -> str:
    """Decode UTF-8, with or without a byte order mark. Raises EncodingError for anything else."""
    try:
        return raw.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise EncodingError(f"not valid UTF-8 (line {line}): save it as UTF-8") from None
