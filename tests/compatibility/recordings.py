"""The stored surfaces of the releases: what `record` wrote, reduced to the entries that each release added.

Releases share most of their surface, so `released/VERSION.json` has only the entries that no earlier release has. An
entry is a name together with its detail, such as a type or a signature. The current surface is compared with every
file, so each entry is checked under the first release that promised it.

A file is therefore not a patch. A name that changes has an entry for each detail, and all of them stay in force. A name
that a release dropped, or changed back to an earlier detail, needs no entry, because the earlier promise still holds.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path

from tests.compatibility.record import Section, format_surface

Surface = dict[str, Section]

RELEASED = Path(__file__).with_name("released")
KNOWN_LOSSES = {
    # The histogram of 0.1.0-build2 has this name, and one name cannot have two types. See docs/older-releases.md.
    ("0.1.0-build1", "metrics"): {f"shoal_probe_rtt_seconds{label}" for label in ("", "{id}", "{member}")},
}
"""The names that are not checked, by release and section. A later release that has such an entry stores it again."""


def version_order(version: str) -> list[int]:
    """Return a sort key that puts 0.10.0 after 0.9.0."""
    return [int(number) for number in re.findall(r"\d+", version)]


def read_recordings() -> dict[str, Surface]:
    """Return the stored entries of each release, oldest release first."""
    files = sorted(RELEASED.glob("*.json"), key=lambda file: version_order(file.stem))
    return {file.stem: json.loads(file.read_text()) for file in files}


def checked_entries(release: str, surface: Surface) -> Iterator[tuple[str, str, str]]:
    """Yield the section, the name and the detail as JSON of each entry that later versions must keep."""
    for title, section in surface.items():
        for name, detail in section.items():
            if name not in KNOWN_LOSSES.get((release, title), ()):
                yield title, name, json.dumps(detail)


def new_entries(version: str, surface: Surface, recordings: dict[str, Surface]) -> Surface:
    """Return the part of a release's surface that is not already checked under an earlier release."""
    earlier = [release for release in recordings if version_order(release) < version_order(version)]
    checked = {entry for release in earlier for entry in checked_entries(release, recordings[release])}
    return {
        title: {name: detail for name, detail in section.items() if (title, name, json.dumps(detail)) not in checked}
        for title, section in surface.items()
    }


def format_recording(version: str, surface: Surface) -> str:
    """Return the contents of `released/VERSION.json`, given the release's whole surface."""
    added = new_entries(version, surface, read_recordings())
    return format_surface({title: section for title, section in added.items() if section})
