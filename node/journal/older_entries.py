"""Values that Shoal 0.12.0 and older stored only as part of an entry's text.

The patterns are the wording of those releases, and must not follow today's. Every reader gets the values as fields.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from shoal.node.journal.entry import UNCONFIRMED

_UNCONFIRMED_TEXTS: Final = {"member-failed": "became unreachable", "member-join": "is reachable again"}
_EXTERNAL_ACTIONS: Final = ("register-external", "deregister-external")
_OTHER_DATACENTER: Final = re.compile(r"(?:catalog|node) of (\S+)$")


def values_in_text(body: Mapping[str, Any]) -> dict[str, str]:
    """Return the fields that a stored entry's text implies. Those that the entry has take precedence."""
    event = body.get("event")
    text = body.get("text", "")
    if event in _UNCONFIRMED_TEXTS and text.startswith(_UNCONFIRMED_TEXTS[event]):
        return {"cause": UNCONFIRMED}
    if event in _EXTERNAL_ACTIONS and (found := _OTHER_DATACENTER.search(text)):
        return {"datacenter": found[1]}
    return {}
