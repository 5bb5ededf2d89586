"""HTTP responses: decoding them, and turning error responses into exceptions."""

import contextlib
import http.client
import re
from dataclasses import dataclass
from enum import Enum
from typing import Any

import msgspec

from shoal.client.error import ClientError, RefusedError
from shoal.protocol.escape import truncate

ERROR_TEXT_LENGTH_MAX = 400
"""An agent's messages are shorter. This truncates the HTML error pages of other servers."""

_CHALLENGE = re.compile(r'error="insufficient_scope", scope="([^"]+)"')
"""The error code for a missing scope (RFC 6750)."""


class Cause(Enum):
    """Causes of an error that share a status and a `code` with others.

    Each value matches the messages of every dialect, for responses that have no other sign of the cause.
    """

    UNKNOWN_TOKEN = r"ACL (?:token )?not found"
    MISSING_SCOPE = r"Permission denied|this token does not have the ([\w.:]*\w)"
    UNKNOWN_ROUTE = r"no such path|Invalid method"


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response with any status."""

    status: int
    body: bytes
    challenge: str = ""
    """The WWW-Authenticate header."""

    def json(self) -> Any:
        """Decode the body. Raises ClientError if it is not JSON."""
        try:
            return msgspec.json.decode(self.body)
        except msgspec.DecodeError:
            raise ClientError("the response is not JSON: is this the HTTP address of a Shoal agent?") from None


def rejection_error(url: str, response: Response, token_origin: str, is_withheld: bool = False) -> RefusedError:
    """Build the exception for an error response. `token_origin` is empty if the request had no token."""
    reason = _reason(response.body) or http.client.responses.get(response.status, "no reason given")
    code = _error_field(response.body, "code")
    number = "" if code else f" {response.status}"  # the agent's own messages are clear without it
    text = f"the agent at {url} responded{number}: {reason}"
    if response.status in (401, 403) and is_withheld:
        text = (
            f"{url} requires a token, and the one {token_origin} is only for the agent running in that directory: "
            "pass the right --data-dir, or --http with --token or --token-file"
        )
    elif response.status in (401, 403):
        text = _explain_token(url, token_origin, *find_cause(response.status, reason, response.challenge)) or text
    return RefusedError(text, response.status, code, reason)


def _reason(body: bytes) -> str:
    """Return the message in a JSON or plain-text error body, on one line. Escape it before printing it."""
    text = _error_field(body, "error") or body[: 4 * ERROR_TEXT_LENGTH_MAX].decode(errors="replace")
    line = " ".join(text.split())
    return truncate(line, ERROR_TEXT_LENGTH_MAX)


def find_cause(status: int, message: str, challenge: str = "") -> tuple[Cause | None, str]:
    """Return the cause of an error response, and the missing scope if it names one."""
    if status == 401:
        return Cause.UNKNOWN_TOKEN, ""
    if found := _CHALLENGE.search(challenge):
        return Cause.MISSING_SCOPE, found[1]
    for cause in Cause:
        if found := re.match(cause.value, message):
            return cause, "".join(found.groups(""))
    return None, ""


def _explain_token(url: str, origin: str, cause: Cause | None, scope: str) -> str:
    """Explain a 401 or 403 response, or return an empty string if the token was not the cause."""
    if cause is None:
        return ""
    if not origin:
        return (
            f"the agent at {url} requires a token: pass --token, set SHOAL_TOKEN, or pass --data-dir DIR if it is local"
        )
    if cause is Cause.MISSING_SCOPE:
        return f"the token {origin} does not have the {scope or 'required'} scope"
    return (
        f"the agent at {url} does not recognize the token {origin}: it may be expired, revoked or from another agent; "
        "pass a valid one with --token or --data-dir"
    )


def _error_field(body: bytes, name: str) -> str:
    with contextlib.suppress(msgspec.DecodeError):
        decoded = msgspec.json.decode(body)
        if isinstance(decoded, dict) and isinstance(decoded.get(name), str):
            return str(decoded[name])
    return ""
