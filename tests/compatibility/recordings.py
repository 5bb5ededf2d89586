"""What the previous release offered, as `record` and `response_fields` wrote it, and what this tree breaks of that."""

import json
from pathlib import Path
from typing import Any

from shoal.benchmarks.release import previous_release

RELEASED = Path(__file__).with_name("released")


def recording_names(version: str) -> dict[str, str]:
    """Return the files in `RELEASED` that only the previous release has, by the module that writes each."""
    return {"record": f"{version}.json", "response_fields": f"{version}-responses.json"}


def breaks_name(version: str) -> str:
    """Return the file in `RELEASED` that lists what this tree breaks on purpose."""
    return f"{version}-breaks.txt"


def read_recording(module: str) -> dict[str, Any]:
    """Return what a module recorded of the previous release."""
    return json.loads((RELEASED / recording_names(previous_release())[module]).read_text())


def read_breaks(section: str) -> set[str]:
    """Return the intended losses in a section. Each line of the file is `section: name: reason`."""
    file = RELEASED / breaks_name(previous_release())
    lines = file.read_text().splitlines() if file.exists() else []
    return {line.removeprefix(f"{section}: ") for line in lines if line.startswith(f"{section}: ")}
