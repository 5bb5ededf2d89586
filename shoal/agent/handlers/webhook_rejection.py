"""Interprets a response without a 2xx status: whether to retry, when, and what to tell the operator."""

import re
import time
from datetime import UTC
from email.utils import parsedate_to_datetime

from shoal.node.runtime.url_mask import UrlSecrets
from shoal.node.transport.http.response_head import ResponseHead
from shoal.node.transport.http.url import Url
from shoal.protocol.escape import truncate

FINAL_STATUSES = (410, 413, 414, 415, 422, 431, 451)
"""The endpoint is gone for good, or rejects the request itself.

Other statuses may be cured by fixing the receiver: many respond with 400 to a wrong key, and with 404 during a deploy.
"""
SLACK_FINAL_STATUSES = (*FINAL_STATUSES, 400, 403, 404)
"""Slack uses these for an invalid message, a revoked webhook and a deleted channel."""
BODY_SIZE_MAX = 16_384
"""Bytes examined of a response. It is far more than is shown, so that secrets are masked before the text is cut."""
TEXT_LENGTH_MAX = 200


def is_final(status: int, format: str) -> bool:
    """Return whether repeating a request cannot succeed."""
    return status in (SLACK_FINAL_STATUSES if format == "slack" else FINAL_STATUSES)


def retry_after_s(head: ResponseHead) -> float:
    """Return the delay in a Retry-After header, or 0 if it is missing or invalid. The caller must bound it.

    A date is compared with the response's own Date, if it has one, so the two clocks need not agree.
    """
    value = head.first(b"retry-after")
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", value):
        return float(value)
    if (retry_at := _parse_date(value)) is None:
        return 0.0
    return max(0.0, retry_at - (_parse_date(head.first(b"date")) or time.time()))


def _parse_date(text: str) -> float | None:
    try:
        date = parsedate_to_datetime(text)
        return date.replace(tzinfo=date.tzinfo or UTC).timestamp()
    except ValueError, OverflowError:
        return None


def describe(status: int, raw: bytearray, url: Url) -> str:
    """Return the status and the start of the body as one printable line.

    Error pages often quote the request, so the secret parts of the URL are masked.
    """
    body = UrlSecrets(url.unmasked, hide_path=True).mask(raw[:BODY_SIZE_MAX].decode(errors="replace"))
    text = " ".join("".join(char if char.isprintable() else " " for char in body).split())
    text = truncate(text, TEXT_LENGTH_MAX)
    return f"HTTP {status}: {text}" if text else f"HTTP {status}"
