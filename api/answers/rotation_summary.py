"""The result of a key rotation in words. The commands print it, and the dashboard gets it in the response."""

from typing import Final

from shoal.api.answers.security import RotationAnswer

REAPED_SHOWN_MAX: Final = 20
"""A cluster whose hosts come and go can have reaped thousands. The response's `reaped` is complete."""
JOIN_TOKENS_KEPT: Final = "join tokens stay valid, except those that were created before a node was revoked"

_LISTS: Final = {
    "added": "unused keys that members added during the rotation (see `shoal keys list`)",
    "missing": "these members will receive the new key as soon as they respond",
    "away": "these members are down, and will receive the new key when they return",
    "left_out": "these members joined after the revocation; restart them with a copy of the new key",
    "reaped": "these members failed and were reaped; to return, they need a join token or a copy of the new key",
}


def summarize_rotation(done: RotationAnswer, about_join_tokens: str = JOIN_TOKENS_KEPT) -> list[str]:
    """Return lines that give the new key's ID and the members that lack it. Commands are in backticks."""
    lines = [f"the cluster key is now {done['key']}; new nodes need a join token or a member's `cluster.key`"]
    for field, message in _LISTS.items():
        names = done.get(field)
        if not isinstance(names, list | tuple) or not names:
            continue
        shown = names[:REAPED_SHOWN_MAX] if field == "reaped" else names
        more = f" and {len(names) - len(shown):,} more" if len(shown) < len(names) else ""
        lines.append(f"{message}: {', '.join(map(str, shown))}{more}")
    return [*lines, about_join_tokens]
