"""Read a campaign's results file, which has one JSON object per line."""

from collections.abc import Iterator
from pathlib import Path

import msgspec

from shoal.protocol.error import InvalidRequest
from shoal.simulations.result import Result


def read_results(path: Path) -> list[Result]:
    """Read the results in file order, skipping blank lines.

    Raises InvalidRequest if the file is unreadable or a line is invalid. The message includes the line number.
    """
    return list(iterate_results(path))


def iterate_results(path: Path) -> Iterator[Result]:
    """Read results as `read_results` does, one at a time."""
    decoder = msgspec.json.Decoder(Result)
    try:
        with path.open("rb") as lines:
            for number, line in enumerate(lines, 1):
                if line.strip():
                    yield _decode(decoder, line, f"line {number} of {path}")
    except OSError as error:
        raise InvalidRequest(f"cannot read {path}: {error.strerror or error}") from error


def _decode(decoder: msgspec.json.Decoder[Result], line: bytes, where: str) -> Result:
    try:
        return decoder.decode(line)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"{where} is not a result: {error}") from error
