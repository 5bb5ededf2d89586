"""The saved results, from which the pages can be rendered again without measuring."""

from dataclasses import dataclass
from pathlib import Path

import msgspec

from shoal.protocol.error import InvalidRequest

RESULTS_FILE = "docs/performance.json"


class Reading(msgspec.Struct, frozen=True, omit_defaults=True):
    """A median. `low` and `high` are as in `Figure`, and are set only if there were several samples."""

    median: float
    low: float | None = None
    high: float | None = None
    at_most: float | None = None
    rounds: int | None = None
    """The number of samples, for the readings of `compare` that have a range."""


@dataclass(frozen=True, slots=True)
class PartResult:
    """What one benchmark command measured, and where."""

    command: str
    machine: str
    commit: str
    tools: dict[str, str]
    """The other programs involved, with their versions where known."""
    readings: dict[str, Reading]
    """Keyed by "group: figure". The group is a product, a cluster size, a route or a subject."""

    def groups(self) -> list[str]:
        """Return the groups in the order in which they were measured."""
        return list(dict.fromkeys(key.partition(": ")[0] for key in self.readings))


Results = dict[str, PartResult]
"""Keyed by the name of the part."""


def read_results(root: Path) -> Results:
    """Read the results of the checkout at `root`.

    Raises:
        InvalidRequest: the file is missing or damaged.
    """
    file = root / RESULTS_FILE
    try:
        return msgspec.json.decode(file.read_bytes(), type=Results)
    except OSError as error:
        raise InvalidRequest(f"cannot read {file}: {error.strerror}; run this command from a clone of Shoal") from None
    except msgspec.DecodeError as error:
        raise InvalidRequest(f"{file} is damaged: {error}; restore it from git") from None


def write_results(root: Path, results: Results) -> None:
    """Replace the file atomically, so that an interrupted run keeps the parts that had finished."""
    file = root / RESULTS_FILE
    temporary = file.with_suffix(".tmp")
    temporary.write_bytes(msgspec.json.format(msgspec.json.encode(results), indent=1) + b"\n")
    temporary.replace(file)
