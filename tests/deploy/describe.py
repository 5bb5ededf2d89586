"""Write down what an installation builds from docstrings and annotations, and how its agents respond.

Usage: `python -m tests.deploy.describe DIRECTORY FILE SECTION...`, where DIRECTORY contains the package `shoal`. Like
`record`, this imports Shoal only from there, so it also runs on the Debian package's Python.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import click

from tests.compatibility.record import load, record_agents, running, using


def _help_of(command: click.Command, name: str, parent: click.Context | None = None) -> Iterator[tuple[str, str]]:
    context = command.context_class(command, parent, info_name=name, **command.context_settings)
    yield context.command_path, command.get_help(context)
    if isinstance(command, click.Group):
        for below in command.list_commands(context):
            yield from _help_of(command.get_command(context, below), below, context)


def describe_help() -> dict[str, str]:
    """Return the help of every command."""
    return dict(_help_of(load("cli.root").shoal, "shoal"))


def describe_documents() -> dict[str, str]:
    """Return each listener's OpenAPI document, and the page that shows it."""
    found = {}
    with running("documents", "") as agent:
        for listener in ("http", "consul"):
            for path in ("/openapi.json?pretty", "/docs"):
                status, _, body = agent.request(listener, "GET", path)
                assert status == 200, body
                found[f"{listener} {path}"] = body
    return found


SECTIONS = {"help": describe_help, "documents": describe_documents, "agents": record_agents}

if __name__ == "__main__":
    directory, file, *names = sys.argv[1:]
    with using(Path(directory)):
        Path(file).write_text(json.dumps({name: SECTIONS[name]() for name in names}))
