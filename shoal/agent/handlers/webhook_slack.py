"""The Slack format: one line of plain text for each event, for an incoming webhook.

Any member can choose a name, a payload or a check's output, so none of them may become a mention, a disguised link,
formatting or a line of its own.
"""

import re
from html import escape as escape_markup

import msgspec

from shoal.agent.handlers.event import HandlerEvent, Origin
from shoal.node.events.event import CheckChange, ServiceChange
from shoal.protocol.escape import escape, truncate

DETAIL_LENGTH_MAX = 500
"""Characters shown of a payload or of a check's output."""
MEMBERS_MAX = 10
"""Members named in one message."""

_PHRASES = {
    "member-join": "joined",
    "member-leave": "left",
    "member-failed": "failed",
    "member-update": "was updated",
    "member-reap": "was reaped",
    "member-suspect": "is suspect",
    "member-alive": "is alive again",
    "member-restart": "restarted",
    "member-conflict": "has a name conflict",
    "service-register": "was registered",
    "service-update": "was updated",
    "service-deregister": "was deregistered",
}
_MENTION = re.compile(r"(?<![A-Za-z0-9])@(?=\w)")
"""Services that accept Slack's format, such as Mattermost, notify on a bare `@channel`."""


def encode_slack(event: HandlerEvent, origin: Origin) -> bytes:
    """Return the body of a message."""
    text = escape_markup(escape(f"{_summarize(event)} (reported by {origin.name})"), quote=False)
    text = _MENTION.sub("@\N{ZERO WIDTH SPACE}", text)
    return msgspec.json.encode({"text": text, "mrkdwn": False, "unfurl_links": False, "unfurl_media": False})


def _summarize(event: HandlerEvent) -> str:
    change = event.change
    if isinstance(change, ServiceChange):
        return f"Service {change.service.name} on {change.node} {_PHRASES[event.kind]}"
    if isinstance(change, CheckChange):
        service = f" of service {change.service.name}" if change.service else ""
        state = "was removed" if change.status is None else f"is {change.status.value}{_detail(change.check.output)}"
        return f"Check {change.check.name}{service} on {change.node} {state}"
    if event.members:
        names = ", ".join(f"{member.name} ({member.address})" for member in event.members[:MEMBERS_MAX])
        more = f" and {len(event.members) - MEMBERS_MAX} more" if len(event.members) > MEMBERS_MAX else ""
        return f"Member {names}{more} {_PHRASES[event.kind]}"
    try:
        payload = event.payload.decode()
    except UnicodeDecodeError:
        payload = f"{len(event.payload)} bytes of binary data"
    return f"Event {event.name} from {event.sender}{_detail(payload)}"


def _detail(text: str) -> str:
    text = " ".join(text.split())
    return text and f": {truncate(text, DETAIL_LENGTH_MAX)}"
