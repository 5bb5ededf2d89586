"""An agent's answer, and the sentence for one that refuses."""

import contextlib
import http.client
import re
from dataclasses import dataclass
from typing import Any, TypeVar

import msgspec

from shoal.node.client.error import ClientError, RefusedError

ERROR_TEXT_LENGTH_MAX = 300
"""An agent's reasons are one sentence; an HTML page of another server is cut."""

T = TypeVar("T")

_OF_TOKENS = re.compile(r"token|Permission denied|ACL")
"""How the agent's dialects refuse a token; a 403 without it is about the caller."""
_UNKNOWN = re.compile(r"not found|not known")


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP answer of any status."""

    status: int
    body: bytes

    def json(self) -> Any:
        """Decode the body.

        Raises:
            ClientError: the body is not JSON.
        """
        try:
            return msgspec.json.decode(self.body)
        except msgspec.DecodeError:
            raise ClientError("the answer is not JSON: is this the HTTP address of a shoal agent?") from None


def expect(value: object, kind: type[T], what: str, key: str = "") -> T:
    """Convert decoded JSON, or its field `key`, to `kind`. Raises ClientError if it has another shape."""
    try:
        return msgspec.convert(msgspec.convert(value, dict).get(key) if key else value, kind, strict=False)
    except msgspec.ValidationError as error:
        raise ClientError(f"the response is not {what} ({error}): is it an agent?") from None


def refusal(url: str, answer: Response, token_origin: str) -> RefusedError:
    """Return the error for an answer that refuses, with the agent's reason.

    `token_origin` is where the request's token is from, as words after "the token"; empty if it had none.
    """
    reason = _reason(answer.body) or http.client.responses.get(answer.status, "no reason given")
    code = _error_field(answer.body, "code")
    number = "" if code else f" {answer.status}"  # an agent's sentence needs none
    text = f"the agent at {url} answers{number}: {reason}"
    if answer.status in (401, 403):
        text = _explain_token(url, token_origin, answer.status, reason) or text
    return RefusedError(text, answer.status, code, reason)


def _reason(body: bytes) -> str:
    """Return the reason in an error's body: JSON with `error`, or plain text; bounded, with single blanks.

    It is a server's text: the caller escapes it before printing.
    """
    text = _error_field(body, "error") or body[: 4 * ERROR_TEXT_LENGTH_MAX].decode(errors="replace")
    line = " ".join(text.split())
    return line if len(line) <= ERROR_TEXT_LENGTH_MAX else line[:ERROR_TEXT_LENGTH_MAX] + "..."


def _explain_token(url: str, origin: str, status: int, reason: str) -> str:
    """Return what is wrong with the token of a request that was answered 401 or 403; empty if it is something else."""
    if status == 403 and not _OF_TOKENS.search(reason):
        return ""
    if not origin:
        return (
            f"the agent at {url} asks for a token: give --token or SHOAL_TOKEN, or on its own machine --data-dir DIR, "
            "its data directory"
        )
    if status == 403 and not _UNKNOWN.search(reason):
        right = reason.partition("the right ")[2]
        return f"the token {origin} does not carry the right {right or 'to do this'}"
    return f"the agent at {url} does not know the token {origin}: give one that it issued, with --token or --data-dir"


def _error_field(body: bytes, name: str) -> str:
    with contextlib.suppress(msgspec.DecodeError):
        decoded = msgspec.json.decode(body)
        if isinstance(decoded, dict) and isinstance(decoded.get(name), str):
            return str(decoded[name])
    return ""
