"""The file of a `Backlog`: a JSON document whose items can be erased and appended without rewriting the others.

Each item has a line of its own, which begins with a comma, or with a space if it is the first of its queue. The other
lines are the *frame*:

    {"deploys":[
     {"name":"deploy","payload":"djE="}
    ,{"name":"deploy","payload":"djI="}
    (spaces)
    ]}

An item is erased by overwriting it with spaces, and new items overwrite the spaces at the end of their queue. The file
is rewritten only when those run out, so the cost per item does not grow with the backlog. Between writes, the file is
plain JSON with exactly the waiting items, which is what a release without this layout expects after a rollback.

A crash in the middle of a write can tear a line. Its item was being saved or handed over, so `load` drops it.
"""

import logging
import os
from collections import OrderedDict
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from shoal.node.process.presence import exists
from shoal.node.storage.file import draft_of, sync_path, write_file

type Queues[K, T] = Mapping[str, Mapping[K, T]]
"""Items by the name of their queue and then by key, oldest first. A key is unique among all queues."""

SPARE_SIZE_MIN = 4_096
"""The bytes left for new items at the end of a queue. A large queue gets half of its size."""

_ITEM_MARKS = (b" ", b",")


class Format[K, T](Protocol):
    """How one kind of backlog is written as JSON. The methods run in a worker thread."""

    name: str
    """The file's name in the data directory. A release that does not know the name leaves the file alone."""
    description: str
    """What the items are, as a plural for the log."""
    log: logging.Logger

    def frame(self, queues: Collection[str], /) -> list[bytes]:
        """Return the text before each queue's items, and the text after the last queue's."""

    def encode(self, key: K, item: T, /) -> bytes:
        """Return an item's text, without a line break."""

    def decode(self, document: bytes) -> Queues[K, T]:
        """Return the content of a whole file. Raise ValueError or `msgspec.DecodeError` if it is damaged."""


class _Line(NamedTuple):
    offset: int
    size: int
    """Without the line break."""


class _Section[K]:
    """Where the items of one queue are in the file."""

    def __init__(self) -> None:
        self.lines: OrderedDict[K, _Line] = OrderedDict()
        self.spare = _Line(0, 0)


class BacklogFile[K, T]:
    """The methods block, and only one may run at a time."""

    def __init__(self, data_dir: Path, format: Format[K, T]) -> None:
        self.path = data_dir / format.name
        self.keys: set[K] = set()
        """The items that a start may find in the file."""
        self._format = format
        self._sections: dict[str, _Section[K]] | None = None
        """None if there is no file, or if it has another layout or a write has failed. It is then rewritten."""
        self._is_in_use = False
        """Whether there may be a file that this object has loaded or written. Any other file is a damaged one."""

    def load(self) -> Queues[K, T]:
        """Return the saved items, and leave the file as it is. A file that cannot be used is logged."""
        try:
            document = self.path.read_bytes()
            try:
                queues = self._format.decode(document)
                self._sections = _find_sections(document, queues)
            except ValueError, msgspec.DecodeError:
                queues = self._format.decode(self._drop_torn_lines(document))
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, msgspec.DecodeError) as error:
            self._format.log.error(
                "cannot restore the %s in %s: %s; repair or delete the file", self._format.description, self.path, error
            )
            return {}
        self.keys = {key for items in queues.values() for key in items}
        self._is_in_use = True
        return queues

    def _drop_torn_lines(self, document: bytes) -> bytes:
        """Return a document with only the intact items. Raise like `Format.decode` if the frame is damaged too."""
        if not _has_layout(document):
            return document
        lines = document.split(b"\n")
        frame = [line for line in lines if not line.startswith(_ITEM_MARKS)]
        self._format.decode(b"".join(frame))
        intact: list[list[bytes]] = []
        for line in lines:
            if not line.startswith(_ITEM_MARKS):
                intact.append([])
            elif item := line[1:].strip():
                try:
                    self._format.decode(b"".join([*frame[: len(intact)], item, *frame[len(intact) :]]))
                except ValueError, msgspec.DecodeError:
                    self._format.log.warning("dropped one of the %s: it is incomplete", self._format.description)
                else:
                    intact[-1].append(item)
        return b"".join(text + b",".join(items) for text, items in zip(frame, intact, strict=True))

    def erase(self, keys: Collection[K]) -> bool:
        """Erase items in place. Return False if that is not possible, in which case `save` must follow."""
        if self.keys.isdisjoint(keys):
            return True
        if self._sections is None:
            return False
        patches = []
        for section in self._sections.values():
            first = next(iter(section.lines), None)
            erased = [section.lines.pop(key) for key in keys if key in section.lines]
            patches += [(line.offset, b" " * line.size) for line in erased]
            if section.lines and first not in section.lines:  # the new first item loses its comma
                patches.append((next(iter(section.lines.values())).offset, b" "))
        has_items = any(section.lines for section in self._sections.values())
        if not (has_items and self._patch(patches)):
            self._sections = None
            return False
        self.keys.difference_update(keys)
        return True

    def save(self, queues: Queues[K, T], *, is_last: bool) -> None:
        """Make these items the file's content. If the save `is_last`, it needs no space for more.

        Raises:
            OSError: the write has failed. If the file had other items than these, it has been deleted if possible,
                because losing items in a crash is better than repeating them.
        """
        wanted = {key for items in queues.values() for key in items}
        if not wanted:
            self._delete()
            return
        if self.erase(self.keys - wanted) and self._append(queues):
            return
        try:
            self._rewrite(queues, has_spare=not is_last)
        except OSError:
            if self.keys - wanted:
                with suppress(OSError):
                    self._delete()
            raise

    def _append(self, queues: Queues[K, T]) -> bool:
        """Add the new items in place. Return False unless they all come last in their queues, and fit."""
        sections = self._sections
        if sections is None or queues.keys() - sections.keys():
            return False
        self._sections = None  # until they match the file again
        patches = []
        for name, items in queues.items():
            section = sections[name]
            saved_count = len(section.lines)
            if list(islice(items, saved_count)) != list(section.lines):
                return False
            for key, item in islice(items.items(), saved_count, None):
                text = self._encode_line(key, item, is_first=not section.lines)
                offset, spare_size = section.spare
                if len(text) > spare_size:
                    return False
                patches.append((offset, text))
                section.lines[key] = _Line(offset, len(text) - 1)
                section.spare = _Line(offset + len(text), spare_size - len(text))
        self.keys.update(*queues.values())
        if patches and not self._patch(patches):
            return False
        self._sections = sections
        return True

    def _patch(self, patches: list[tuple[int, bytes]]) -> bool:
        """Overwrite the file at these offsets, and return whether that succeeded."""
        try:
            with self.path.open("r+b", buffering=0) as file:
                if not all(os.pwrite(file.fileno(), text, offset) == len(text) for offset, text in patches):
                    return False
            sync_path(self.path)
        except OSError:  # the rewrite that follows reports a lasting error
            return False
        return True

    def _rewrite(self, queues: Queues[K, T], *, has_spare: bool) -> None:
        *openings, closing = self._format.frame(queues.keys())
        document = bytearray()
        sections: dict[str, _Section[K]] = {}
        for opening, (name, items) in zip(openings, queues.items(), strict=True):
            document += opening + b"\n"
            start = len(document)
            section = sections[name] = _Section()
            for key, item in items.items():
                text = self._encode_line(key, item, is_first=not section.lines)
                section.lines[key] = _Line(len(document), len(text) - 1)
                document += text
            if has_spare:
                section.spare = _Line(len(document), max(SPARE_SIZE_MIN, (len(document) - start) // 2))
                document += b" " * (section.spare.size + 1) + b"\n"  # even when full, the line begins with a space
        document += closing

        draft = draft_of(self.path)
        draft.unlink(missing_ok=True)
        write_file(draft, bytes(document))
        if not self._is_in_use and exists(self.path):
            damaged = self.path.replace(self.path.with_name(f"{self.path.name}.damaged"))
            self._format.log.warning("moved the %s that could not be restored to %s", self._format.description, damaged)
        draft.replace(self.path)
        self._is_in_use = True
        self._sections = None
        self.keys = {key for items in queues.values() for key in items}
        sync_path(self.path.parent)
        self._sections = sections

    def _encode_line(self, key: K, item: T, *, is_first: bool) -> bytes:
        return (b" " if is_first else b",") + self._format.encode(key, item) + b"\n"

    def _delete(self) -> None:
        self._sections = None
        self.keys = set()  # also if this fails, because nothing more can be done for these items
        if self._is_in_use:
            self.path.unlink(missing_ok=True)
            draft_of(self.path).unlink(missing_ok=True)  # left by a crash
            sync_path(self.path.parent)
            self._is_in_use = False


def _has_layout(document: bytes) -> bool:
    """Tell this module's layout from JSON that is on one line, or that somebody has indented."""
    return document.startswith(b'{"') and b"\n" in document


def _find_sections[K, T](document: bytes, queues: Queues[K, T]) -> dict[str, _Section[K]] | None:
    """Locate the items that were decoded from a document, or return None if it has another layout.

    The sections have no spare space, so the first new item causes a rewrite, which also renews the frame.
    """
    if not _has_layout(document):
        return None
    found: list[list[_Line]] = []
    offset = 0
    for line in document.split(b"\n"):
        if not line.startswith(_ITEM_MARKS):
            found.append([])
        elif not line.isspace():
            found[-1].append(_Line(offset, len(line)))
        offset += len(line) + 1
    if [len(lines) for lines in found] != [*map(len, queues.values()), 0]:
        return None
    sections: dict[str, _Section[K]] = {}
    for (name, items), lines in zip(queues.items(), found[:-1], strict=True):
        section = sections[name] = _Section()
        section.lines.update(zip(items, lines, strict=True))
    return sections
