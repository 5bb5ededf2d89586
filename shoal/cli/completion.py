"""Shell completion of names and IDs, fetched from the agent with a short timeout."""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from threading import Thread
from typing import Any

import click
from click.shell_completion import CompletionItem

from shoal.cli.peer_lookup import fetch_peers
from shoal.cli.session import connect
from shoal.client.http import Client
from shoal.protocol.escape import escape

TIMEOUT_S = 0.3
"""How long the agent may take to respond after Tab is pressed."""
WORD = re.compile(r"[\w.@%+:/][\w.@%+:/~-]*")
"""Only names that need no quoting and do not look like options are offered."""

Rows = Sequence[Mapping[str, Any]]
Complete = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def _complete(list_rows: Callable[[Client], Rows], field: str, described_by: str, *, either: bool = False) -> Complete:
    """Return a callback that completes `field` of the listed objects, with `described_by` as the help text.

    With `either`, it completes `described_by` as well.

    Errors yield no suggestions, because the shell would print them in the middle of the command line.
    """

    def complete(ctx: click.Context, _parameter: click.Parameter, incomplete: str) -> list[CompletionItem]:
        rows: list[dict[str, Any]] = []

        def fetch(client: Client) -> None:
            with suppress(Exception):
                rows.extend(map(dict, list_rows(client)))

        with suppress(Exception):
            client = connect(ctx)  # its imports must not use up the agent's time
            thread = Thread(target=fetch, args=[client], daemon=True)
            thread.start()
            thread.join(TIMEOUT_S)  # unlike a socket timeout, this also bounds a DNS lookup
        found = {str(row.get(field, "")): str(row.get(described_by, "")) for row in rows}
        if either:
            found = {text: name for name, text in found.items()} | found
        return [
            CompletionItem(name, help=escape(" ".join(text.split())) or None)
            for name, text in sorted(found.items())
            if name.startswith(incomplete) and WORD.fullmatch(name)
        ]

    return complete


complete_members = _complete(lambda client: client.members()["members"], "name", "status")
complete_services = _complete(lambda client: client.services()["services"], "name", "")
complete_keys = _complete(lambda client: client.keys()["keys"], "id", "state")
complete_peers = _complete(fetch_peers, "name", "address")
complete_peer_ids = _complete(fetch_peers, "id", "name")
complete_revoked = _complete(lambda client: client.revocations()["revocations"], "id", "at")
complete_tokens = _complete(lambda client: client.tokens()["tokens"], "id", "name", either=True)
