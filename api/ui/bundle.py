"""The dashboard's files, which are compressed on first use.

Assets are served under a path that contains a hash of all of them, so browsers can cache them until an upgrade.
"""

import gzip
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final, NamedTuple

from jinja2 import Environment

PAGE: Final = "index.html"
TYPES: Final = {
    "css": "text/css; charset=utf-8",
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "svg": "image/svg+xml",
}
HASH_SIZE: Final = 8
_SOURCES: Final = {
    file.name: file.read_bytes() for file in Path(__file__).with_name("files").iterdir() if file.is_file()
}
"""Read at import, because an upgrade may replace the files before the first request."""


class File(NamedTuple):
    """One file, ready to send."""

    content_type: str
    plain: bytes
    packed: bytes
    """The same, compressed with gzip."""


class Bundle(NamedTuple):
    """All files by name, and the hash in their path."""

    version: str
    files: dict[str, File]


@cache
def load_bundle() -> Bundle:
    """Hash and compress the files."""
    sources = dict(_SOURCES)
    joined = b"".join(name.encode() + sources[name] for name in sorted(sources))
    version = blake2b(joined, digest_size=HASH_SIZE).hexdigest()
    page = Environment(autoescape=True).from_string(sources[PAGE].decode())
    sources[PAGE] = page.render(assets=f"/ui/{version}").encode()
    return Bundle(version, {name: _pack(name, text) for name, text in sources.items()})


def _pack(name: str, text: bytes) -> File:
    return File(TYPES[name.rpartition(".")[2]], text, gzip.compress(text, mtime=0))
