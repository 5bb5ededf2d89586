"""HTTP responses: decoding them, checking their shape, and turning error responses into exceptions."""

import contextlib
import http.client
import re
from dataclasses import dataclass
from typing import Any, TypeVar

import msgspec

from shoal.client.error import ClientError, RefusedError

ERROR_TEXT_LENGTH_MAX = 400
"""An agent's messages are shorter. This truncates the HTML error pages of other servers."""

T = TypeVar("T")

_TOKEN_ERROR = re.compile(r"token|Permission denied|ACL")
"""Matches a rejected token in any of the agent's APIs. Other 403 responses are about the client's address."""
_UNKNOWN = re.compile(r"not found|not known")
_MISSING_SCOPE = re.compile(r"(?<=the right )\S+|\S+(?= scope)")
"""The wording depends on the agent's version."""


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response with any status."""

    status: int
    body: bytes

    def json(self) -> Any:
        """Decode the body. Raises ClientError if it is not JSON."""
        try:
            return msgspec.json.decode(self.body)
        except msgspec.DecodeError:
            raise ClientError("the response is not JSON: is this the HTTP address of a Shoal agent?") from None


def expect(value: object, kind: type[T], what: str, key: str = "") -> T:
    """Convert decoded JSON, or its field `key`, to `kind`. Raises ClientError if it has another shape."""
    try:
        return msgspec.convert(msgspec.convert(value, dict).get(key) if key else value, kind, strict=False)
    except msgspec.ValidationError as error:
        raise ClientError(f"the response is not {what} ({error}): is this a Shoal agent?") from None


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
        text = _explain_token(url, token_origin, response.status, reason) or text
    return RefusedError(text, response.status, code, reason)


def _reason(body: bytes) -> str:
    """Return the message in a JSON or plain-text error body, on one line. Escape it before printing it."""
    text = _error_field(body, "error") or body[: 4 * ERROR_TEXT_LENGTH_MAX].decode(errors="replace")
    line = " ".join(text.split())
    return line if len(line) <= ERROR_TEXT_LENGTH_MAX else line[:ERROR_TEXT_LENGTH_MAX] + "..."


def _explain_token(url: str, origin: str, status: int, reason: str) -> str:
    """Explain a 401 or 403 response, or return an empty string if the token was not the cause."""
    if status == 403 and not _TOKEN_ERROR.search(reason):
        return ""
    if not origin:
        return (
            f"the agent at {url} requires a token: pass --token, set SHOAL_TOKEN, or pass --data-dir DIR if it is local"
        )
    if status == 403 and not _UNKNOWN.search(reason):
        scope = _MISSING_SCOPE.search(reason)
        return f"the token {origin} does not have the {scope[0] if scope else 'required'} scope"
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
