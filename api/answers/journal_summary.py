"""The wording of a journal entry, which `shoal history` and the dashboard's timeline share.

The agent sends it as an entry's `summary`. The command calls the function itself, so it also works with an older agent.
"""

from shoal.api.answers.journal import JournalEntryAnswer
from shoal.protocol.escape import escape


def summarize_entry(entry: JournalEntryAnswer) -> str:
    """Describe an entry in one line. Its times are left out, because they depend on the reader's time zone.

    Names and reasons can contain any character, so unprintable ones and backslashes are escaped.
    """
    summary = f"{_subject(entry)} {entry['text']}"
    if "reason" in entry:
        summary += f": {entry['reason']}"
    if "via" in entry:
        summary += f" [{_requester(entry)}]"
    return escape(summary)


def _subject(entry: JournalEntryAnswer) -> str:
    subject = entry["name"]
    if entry["kind"] == "service" and entry.get("id", subject) != subject:
        subject += f" ({entry['id']})"
    if "maintenance" in (entry.get("status"), entry.get("previous")):
        subject = "maintenance"
    if "service_id" in entry:
        subject += f" of {entry['service_id']}"
    if "node" in entry:
        subject += f" on {entry['node']}"
        if "datacenter" in entry:
            subject += f" in {entry['datacenter']}"
    return subject


def _requester(entry: JournalEntryAnswer) -> str:
    route = entry["via"].partition("/<")[0]
    requester = f"token {entry.get('token') or entry['token_id']}" if "token_id" in entry else route
    return f"{requester} from {entry['address']}" if "address" in entry else requester
