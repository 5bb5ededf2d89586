"""Builds commands that a user can paste into a shell."""

import shlex
import shutil
import sys
from contextlib import suppress
from pathlib import Path


def quote_path(path: Path | str) -> str:
    """Return a path as one shell word that no program mistakes for an option."""
    text = str(path)
    return shlex.quote(f"./{text}" if text.startswith("-") else text)


def python_command() -> str:
    """Return how to run this interpreter from any directory: `python` if that is this one, else its path."""
    return "python" if _is_on_path("python") else quote_path(sys.executable)


def shoal_command() -> str:
    """Return how to run this installation's `shoal` from any directory."""
    script = Path(sys.argv[0]).absolute()
    if script.name != "shoal":
        return "shoal" if _is_on_path("shoal") else f"{python_command()} -m shoal"
    found = shutil.which("shoal")
    with suppress(OSError):
        if found and Path(found).is_absolute() and script.samefile(found):
            return "shoal"
    return quote_path(script)


def _is_on_path(name: str) -> bool:
    """Return whether PATH finds a program in this interpreter's directory.

    Links are not followed, because every virtual environment links to the same interpreter.
    """
    found = shutil.which(name)
    return found is not None and Path(found).parent == Path(sys.executable).parent
