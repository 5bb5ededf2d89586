"""Refusals by former members while this node knows no live one: the log and /readyz state why it is alone."""

import logging
from collections import OrderedDict

from shoal.protocol.ulid import MemberId

REFUSALS_MAX = 64
"""Contacts whose last refusal is kept; one is enough to find the reason."""
SHOWN_MAX = 3
"""Contacts named in one sentence: if a cluster retired a key, all its members refuse."""

_log = logging.getLogger("shoal.join")


class ContactRefusals:
    """The last refusal of each contact, until a node admits this one."""

    def __init__(self) -> None:
        self._held: OrderedDict[MemberId, str] = OrderedDict()

    @property
    def reason(self) -> str:
        """Who refuses this node, and why; empty if there is no refusal."""
        if not self._held:
            return ""
        shown = list(self._held.values())[: -SHOWN_MAX - 1 : -1]
        if len(self._held) > len(shown):
            shown.append(f"and {len(self._held) - len(shown)} more")
        return f"refused by all former members that answer: {'; '.join(shown)}"

    def note(self, id: MemberId, reason: str) -> None:
        """Store and log the sentence with which a contact refused."""
        self._held.pop(id, None)
        self._held[id] = reason
        if len(self._held) > REFUSALS_MAX:
            self._held.popitem(last=False)
        _log.warning("alone, and refused: %s", reason)

    def clear(self) -> None:
        """Remove all: a node admitted this one."""
        self._held.clear()
