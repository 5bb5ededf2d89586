"""Completion for bash, which splits a command line differently from the way that it passes it to a program.

For completion, bash also splits at `:` and `=`, so `--http 10.0.0.2:4646` arrives as four words. Click would take
`10.0.0.2` for the address and `:` for the command. This script passes the line itself instead.
"""

import os
import sys
from contextlib import suppress
from shlex import shlex

from click.shell_completion import BashComplete, CompletionItem

SCRIPT = """\
%(complete_func)s() {
    local type value
    COMPREPLY=()
    while IFS=, read -r type value; do
        case $type in
            file) compopt -o default ;;
            plain) COMPREPLY+=("$value") ;;
        esac
    done < <(env COMP_LINE="${COMP_LINE:0:COMP_POINT}" COMP_REPLACED="$2" \\
        %(complete_var)s=bash_complete "${1/#\\~\\//$HOME/}")
    return 0
}

complete -o nosort -F %(complete_func)s %(prog_name)s
"""
CURSOR = "\0"
"""Marks the end of the line, so that the word at the cursor exists even if it is empty."""


class WholeWordComplete(BashComplete):
    """Completes the words that the program would receive."""

    source_template = SCRIPT

    def get_completion_args(self) -> tuple[list[str], str]:
        """Return the arguments before the cursor, and the incomplete word at it."""
        if "COMP_LINE" not in os.environ:
            sys.exit("\nThis completion script is not Shoal's. Generate it with `_SHOAL_COMPLETE=bash_source shoal`.")
        lexer = shlex(os.environ["COMP_LINE"] + CURSOR, posix=True)
        lexer.whitespace_split = True
        lexer.commenters = ""
        words: list[str] = []
        with suppress(ValueError):  # the last word has an open quote
            words.extend(lexer)
        if lexer.token:
            words.append(lexer.token)
        return words[1:-1], words[-1].removesuffix(CURSOR)

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem]:
        """Return the completions without the start of the word, up to a `:`, which bash leaves on the line."""
        typed = incomplete.partition("=")[2] if incomplete.startswith("--") and "=" in incomplete else incomplete
        kept = typed.removesuffix(os.environ.get("COMP_REPLACED", typed))
        items = super().get_completions(args, incomplete)
        return [CompletionItem(item.value.removeprefix(kept), item.type) for item in items]
