"""Builds commands that a user can paste into a shell.

A command has to survive both the shell and its way to the screen, where messages are escaped and wrapped. So a message
puts a command in backticks, and quotes each variable word with `quote_word` or `quote_path`. `escape_message` and the
command line's wrapping then leave the command as it is.
"""

import os
import re
import shlex
import sys
from contextlib import suppress
from itertools import groupby
from pathlib import Path
lazy from shutil import which  # every command imports this module, and shutil loads three compression libraries

from shoal.node.process.interpreter import PYTHON
from shoal.protocol.escape import escape

COMMAND = re.compile(r"(`(?! )[^`]*(?<! )`)")
"""A command in a message. It has no space at either end, so a stray backtick before it does not pair with its first."""


def escape_message(message: str) -> str:
    """Escape a message like `escape`, but keep the backslashes in its commands single."""
    parts = COMMAND.split(message)
    for index, part in enumerate(parts):
        is_command = index % 2 == 1
        parts[index] = "\\".join(map(escape, part.split("\\"))) if is_command else escape(part)
    return "".join(parts)


def quote_word(text: str) -> str:
    """Return a text as one word for a POSIX shell, written without backticks or unprintable characters."""
    runs = ((is_plain, "".join(run)) for is_plain, run in groupby(text, _is_plain))
    return "".join(shlex.quote(run) if is_plain else _spell_in_octal(run) for is_plain, run in runs) or "''"


def _is_plain(character: str) -> bool:
    # A command substitution would drop a newline, so that stays literal.
    return character == "\n" or (character.isprintable() and character != "`")


def _spell_in_octal(text: str) -> str:
    """Return a command substitution that yields a text. The shorter `$'...'` does not work in dash."""
    try:
        encoded = os.fsencode(text)
    except UnicodeEncodeError:  # it came from a file or an agent, and the locale lacks it
        encoded = text.encode(errors="surrogatepass")
    octal = "".join(f"\\{byte:03o}" for byte in encoded)
    return f"\"$(printf '{octal}')\""


def quote_path(path: Path | str) -> str:
    """Return a path as one shell word that no program mistakes for an option, a home directory or a quoted text."""
    text = str(path)
    return quote_word(f"./{text}" if text.startswith(("-", "~", "'", '"')) else text)


def python_command() -> str:
    """Return how to run this interpreter from any directory: `python` if that is this one, else its path."""
    executable, *flags = PYTHON
    return " ".join(("python" if _is_on_path("python") else quote_path(executable), *flags))


def shoal_command() -> str:
    """Return how to run this installation's `shoal` from any directory."""
    script = Path(sys.argv[0]).absolute()
    if script.name != "shoal":
        return "shoal" if _is_on_path("shoal") else f"{python_command()} -m shoal"
    found = _which("shoal")
    with suppress(OSError):
        if found and Path(found).is_absolute() and script.samefile(found):
            return "shoal"
    return quote_path(script)


def _which(name: str) -> str | None:
    return which(name)


def _is_on_path(name: str) -> bool:
    """Return whether PATH finds a program in this interpreter's directory.

    Links are not followed, because every virtual environment links to the same interpreter.
    """
    found = _which(name)
    return found is not None and Path(found).parent == Path(sys.executable).parent
