"""Shell completion of names and IDs, fetched from the agent with a short timeout."""

import re
from collections.abc import Callable
from contextlib import suppress
from threading import Thread
from typing import Any

import click
from click.shell_completion import CompletionItem

from shoal.cli.session import KEYS_PATH, Session, connect
from shoal.client.members import MEMBERS_PATH
from shoal.protocol.escape import escape

TIMEOUT_S = 0.3
"""The longest acceptable delay after pressing Tab."""
WORD = re.compile(r"[\w.@%+:/][\w.@%+:/~-]*")
"""Only names that need no quoting and do not look like options are offered."""

Complete = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def _complete(path: str, noun: str, field: str, described_by: str, *, either: bool = False) -> Complete:
    """Return a callback that completes `field` of the objects at `path`, with `described_by` as the help text.

    With `either`, it completes `described_by` as well.

    Errors yield no suggestions, because the shell would print them in the middle of the command line.
    """

    def complete(ctx: click.Context, _parameter: click.Parameter, incomplete: str) -> list[CompletionItem]:
        rows: list[dict[str, Any]] = []

        def fetch() -> None:
            with suppress(Exception):
                rows.extend(Session(connect(ctx), as_json=False).fetch_rows(path, noun))

        thread = Thread(target=fetch, daemon=True)  # unlike a socket timeout, this also bounds a DNS lookup
        thread.start()
        thread.join(TIMEOUT_S)
        found = {str(row.get(field, "")): str(row.get(described_by, "")) for row in rows}
        if either:
            found = {text: name for name, text in found.items()} | found
        return [
            CompletionItem(name, help=escape(" ".join(text.split())) or None)
            for name, text in sorted(found.items())
            if name.startswith(incomplete) and WORD.fullmatch(name)
        ]

    return complete


complete_members = _complete(MEMBERS_PATH, "members", "name", "status")
complete_services = _complete("/v1/cluster/services", "services", "name", "")
complete_keys = _complete(KEYS_PATH, "keys", "id", "state")
complete_peers = _complete("/v1/peers", "peers", "name", "address")
complete_peer_ids = _complete("/v1/peers", "peers", "id", "name")
complete_revoked = _complete("/v1/cluster/revocations", "revocations", "id", "at")
complete_tokens = _complete("/v1/cluster/tokens", "tokens", "id", "name", either=True)
