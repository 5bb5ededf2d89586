"""Names that a shell completes: the agent is asked for them, and given up after a moment."""

import re
from collections.abc import Callable
from contextlib import suppress
from threading import Thread
from typing import Any

import click
from click.shell_completion import CompletionItem

from shoal.node.cli.session import KEYS_PATH, Session, connect
from shoal.node.client.members import MEMBERS_PATH
from shoal.protocol.escape import escape

TIMEOUT_S = 0.3
"""Nobody waits longer for a key that was pressed."""
WORD = re.compile(r"[\w.@%+:/][\w.@%+:/~-]*")
"""What a shell reads as one word without quotes, and a command not as an option; other names are not offered."""

Complete = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def _complete(path: str, noun: str, field: str, described_by: str) -> Complete:
    """Return a function that completes from one field of a list of the agent, and describes each by another.

    Whatever is wrong, there are no names then: a shell shows an error in the middle of the typed line.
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
complete_tokens = _complete("/v1/cluster/tokens", "tokens", "id", "name")
