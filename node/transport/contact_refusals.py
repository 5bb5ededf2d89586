"""Rejections by former members while this node is alone, so that the log and /readyz can say why it is."""

import logging

from shoal.protocol.bounded import put_bounded
from shoal.protocol.ulid import MemberId

REFUSALS_MAX = 64
"""Contacts whose last rejection is remembered."""
SHOWN_MAX = 3
"""Contacts named in one message. If a cluster has retired our key, all of its members reject us."""

_log = logging.getLogger("shoal.join")


class ContactRefusals:
    """The last rejection by each contact, until a member admits this node."""

    def __init__(self) -> None:
        self._reasons: dict[MemberId, str] = {}

    @property
    def reason(self) -> str:
        """Who rejects this node and why, or an empty string."""
        if not self._reasons:
            return ""
        shown = list(self._reasons.values())[: -SHOWN_MAX - 1 : -1]
        if len(self._reasons) > len(shown):
            shown.append(f"and {len(self._reasons) - len(shown)} more")
        return f"rejected by every former peer that responded: {'; '.join(shown)}"

    @property
    def latest(self) -> str:
        """The most recent rejection, or an empty string."""
        return next(reversed(self._reasons.values()), "")

    def record(self, id: MemberId, reason: str) -> None:
        """Store and log a contact's rejection."""
        put_bounded(self._reasons, id, reason, REFUSALS_MAX, refresh=True)
        _log.warning("this node is alone and was rejected: %s", reason)

    def clear(self) -> None:
        """Forget all rejections."""
        self._reasons.clear()
