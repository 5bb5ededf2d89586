"""Finds the handlers and script checks whose programs do not exist, for `shoal config check`.

These are only warnings, because a program may be installed later, and the agent may run with another working directory
or PATH. Only the start of a shell command is examined, and only if it has no expansions.
"""

import os
import re
import shlex
import shutil
from collections.abc import Iterator, Sequence
from itertools import dropwhile, islice
from pathlib import Path

from shoal.node.config.config import Config
from shoal.node.config.handlers import handler_specs
from shoal.node.process.presence import exists, is_candidate
from shoal.protocol.catalog.registration import SHELL
from shoal.protocol.catalog.text import quote

WORDS_MAX = 16
"""How many words of a command are examined."""

_SHELL_WORDS = frozenset({
    ":", ".", "!", "alias", "case", "cd", "command", "echo", "eval", "exit", "export", "false", "for", "function", "if",
    "kill", "printf", "pwd", "read", "set", "shift", "source", "test", "trap", "true", "type", "ulimit", "umask",
    "unset", "until", "wait", "while",
})  # fmt: skip
"""Keywords and built-in commands, which need no file."""
_PREFIX = re.compile(r"exec\Z|(?!PATH=)\w+=")
_LITERAL = re.compile(r"(?!-|\d+\Z)[\w ./~+@,-]+")
_INTERPRETER = re.compile(r"(ba|da|z)?sh|python[\d.]*|perl|ruby|node|php")


def find_missing_programs(config: Config) -> Iterator[str]:
    """Yield a warning for each handler or check that this user could not run from the current directory."""
    for spec in handler_specs(config):
        if problem := _explain(_split_command(spec.script)):
            yield f"handler {spec.name}: {problem}"
    for check in config.definitions.checks:
        is_shell = check.args[:2] == (SHELL, "-c")
        words = _split_command("".join(check.args[2:3])) if is_shell else check.args
        if not check.docker_container and (problem := _explain(words)):
            yield f"check {quote(check.id)}: {problem}"


def _split_command(script: str) -> list[str]:
    """Return the first words of a shell command, from its program on; none if that is not a file."""
    lexer = shlex.shlex(script, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    try:
        words = list(dropwhile(_PREFIX.match, islice(lexer, WORDS_MAX)))
    except ValueError:  # the shell's quoting is richer than shlex's
        return []
    is_function = "".join(words[1:2]).startswith("(")
    if not words or words[0] in _SHELL_WORDS or is_function or re.match(r"\s*\w+=\S*[$`]", script):
        return []
    return [os.path.expanduser(word) for word in words]  # noqa: PTH111  # Path would drop a leading "./"


def _explain(words: Sequence[str]) -> str:
    """Return why a program, or the script that an interpreter is given, cannot run; an empty string if it can."""
    if not words or not _LITERAL.fullmatch(program := words[0]):
        return ""
    if shutil.which(program) is None:
        if "/" not in program:
            hint = f": write ./{program} for the file in this directory" if is_candidate(Path(program)) else ""
            return f"{program!r} was not found in PATH{hint}"
        return _explain_absence(program) or f"{program!r} is not an executable file"
    script = words[1] if len(words) > 1 and _INTERPRETER.fullmatch(Path(program).name) else ""
    return _explain_absence(script) if _LITERAL.fullmatch(script) else ""


def _explain_absence(path: str) -> str:
    """Return why a file cannot be found; an empty string if it can."""
    try:
        if exists(Path(path)):
            return ""
    except OSError as error:
        return f"{path!r} cannot be read: {error.strerror}"
    return f"{path!r} was not found" + ("" if path.startswith("/") else " in the current directory")
