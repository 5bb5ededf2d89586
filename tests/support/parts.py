"""A pytest plugin that runs one of several disjoint parts of a selection: `pytest --part 3/8`."""

import re
import zlib
from argparse import ArgumentTypeError

import pytest

from tests.support.selection import keep_only


def parse_part(text: str) -> tuple[int, int]:
    """Return the number of the part, which begins at 1, and the number of parts."""
    found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise ArgumentTypeError(f"{text!r} is not a part. Give its number and the number of parts, from 1/8 to 8/8")
    return int(found[1]), int(found[2])


class Part:
    """Assigns each test by a hash of its ID.

    A test then stays in its part when others are added, so parts that ran on different commits still cover the whole.
    """

    def __init__(self, number: int, count: int):
        self._number = number
        self._count = count

    def pytest_collection_modifyitems(self, config, items):
        keep_only(self._contains, items, config)

    def _contains(self, item: pytest.Item) -> bool:
        # The process tests of one file often share a cluster or a package, which each part would have to build.
        file = item.nodeid.partition("::")[0]
        key = file if item.get_closest_marker("end_to_end") else item.nodeid
        return zlib.crc32(key.encode()) % self._count == self._number - 1
