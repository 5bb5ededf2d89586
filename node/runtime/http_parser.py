"""A private copy of h11 that rejects malformed lines in linear time.

Two patterns in h11 0.16 backtrack quadratically on a long run of whitespace: 32 KiB of it block the event loop for ten
seconds, and any API client or checked service can send that. The input cannot be filtered first, because only a parser
can tell a chunk header from body data. So this module imports the installed package a second time under another name
and replaces the patterns there, which leaves the `h11` of an embedding program untouched.

Import `h11` from here: the event and exception classes of the two copies are distinct.
"""

import re
import sys
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import TYPE_CHECKING, Final

__all__ = ["h11", "make_server_parser", "use_linear_patterns"]

LINEAR: Final = {
    "header_field_re": (rb":[ \t]*(?P<field_value>", rb":[ \t]*+(?P<field_value>"),
    "chunk_header_re": (rb"(?P<chunk_ext>;.*)?[ \t]*\r\n", rb"(?:(?P<chunk_ext>;.*)|[ \t]*)\r\n"),
}
"""For each pattern in `h11._readers`, the fragment that backtracks and its replacement."""
_COPY: Final = f"{__name__}_h11"


def use_linear_patterns(package: ModuleType) -> None:
    """Replace the slow patterns in a copy of h11. A release that no longer has them is left as it is."""
    readers = getattr(package, "_readers", None)
    for name, (slow, linear) in LINEAR.items():
        if (found := getattr(readers, name, None)) is not None:
            setattr(readers, name, re.compile(found.pattern.replace(slow, linear)))


def _load_copy() -> ModuleType:
    """Import h11's modules under a new package name. Its `__init__` is skipped, because that imports the originals."""
    installed = find_spec("h11")
    package = sys.modules[_COPY] = ModuleType(_COPY)
    package.__path__ = list((installed and installed.submodule_search_locations) or ())
    try:
        for part in ("_connection", "_events", "_state", "_util"):
            module = import_module(f"{_COPY}.{part}")
            vars(package).update({name: getattr(module, name) for name in module.__all__})
    except ImportError, AttributeError:  # a release with another layout, or a frozen program
        return import_module("h11")
    use_linear_patterns(package)
    return package


if TYPE_CHECKING:
    import h11
else:
    h11 = _load_copy()


def make_server_parser(head_size_max: int) -> h11.Connection:
    """Return a parser for requests whose request line and headers take at most `head_size_max` bytes."""
    return h11.Connection(h11.SERVER, max_incomplete_event_size=head_size_max)
