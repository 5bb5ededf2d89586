"""Signs and sends one webhook request, following the Standard Webhooks specification.

webhook-id: <delivery ID>
webhook-timestamp: <Unix seconds of this attempt>
webhook-signature: v1,<base64 of HMAC-SHA256(secret, "<id>.<timestamp>.<body>")>
"""

import hmac
import time
from base64 import b64decode, b64encode
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from shoal.agent.handlers.webhook_rejection import describe, is_final, retry_after_s
from shoal.node.config.handlers import HandlerSpec
from shoal.node.config.parse import ConfigError, reported_at
from shoal.node.runtime.host import prefer_thread
from shoal.node.runtime.url_mask import UrlSecrets
from shoal.node.storage.credential import locate_secret
from shoal.node.storage.file import decode_token
from shoal.node.storage.secret_file import parse_secret
from shoal.node.transport.http.dial import reason_of
from shoal.node.transport.http.fetch import Fetch
from shoal.node.transport.http.response_head import HttpError
from shoal.node.transport.http.url import BadUrl, Url
from shoal.node.version import VERSION

ALERTS_PATH = "/api/v2/alerts"
SECRET_PREFIX = "whsec_"
SECRET_SIZE_MIN = 24


class DeliveryFailed(Exception):
    """The receiver did not accept a request. `is_final` means that a retry cannot succeed."""

    def __init__(self, reason: str, *, is_final: bool = False, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.is_final = is_final
        self.retry_after_s = retry_after_s
        """How long the receiver asked the sender to wait."""


def read_secrets(path: Path | None) -> tuple[bytes, ...]:
    """Read signing keys, one per line, in base64 with an optional `whsec_` prefix. Raises ConfigError."""
    if path is None:
        return ()
    with reported_at("webhook secret file"):
        lines = parse_secret(locate_secret(path), decode_token, check_owner=False).splitlines()
    try:
        secrets = tuple(b64decode(line.removeprefix(SECRET_PREFIX), validate=True) for line in lines)
    except ValueError:
        secrets = ()
    if min(map(len, secrets), default=0) < SECRET_SIZE_MIN:
        raise ConfigError(
            f"{path} must contain a webhook secret of at least {SECRET_SIZE_MIN} bytes in base64: "
            "create one with `openssl rand -base64 32`"
        )
    return secrets


def sign(secret: bytes, id: str, timestamp: int, body: bytes) -> str:
    """Return one entry of the `webhook-signature` header."""
    return "v1," + b64encode(hmac.digest(secret, f"{id}.{timestamp}.".encode() + body, "sha256")).decode()


def parse_url(spec: HandlerSpec) -> Url:
    """Return the URL to post to. Raises ConfigError."""
    try:
        url = Url.parse(spec.url)
    except BadUrl as error:
        raise ConfigError(f"handler {spec.name} has an invalid URL: {error}") from None
    return replace(url, path=ALERTS_PATH) if spec.format == "alertmanager" and url.path in ("", "/") else url


async def post(spec: HandlerSpec, id: str, body: bytes) -> str:
    """Send a JSON body once, without following redirects, and return the status as in "HTTP 204".

    The secret file is read each time, so a new secret needs no reload.

    Raises:
        DeliveryFailed: there was no response with a 2xx status.
    """
    head = None
    response = bytearray()
    try:
        url = parse_url(spec)
        with trio.move_on_after(spec.timeout_s) as reading:
            secrets = await prefer_thread(partial(read_secrets, spec.secret_file), abandon_on_cancel=True)
        if not reading.cancelled_caught:
            fetch = Fetch("POST", url, _headers(secrets, id, body), body, f"Shoal/{VERSION}")
            head = await fetch.run(max(0, reading.deadline - trio.current_time()), response.extend)
    except ConfigError as error:
        raise DeliveryFailed(reason_of(error)) from None
    except HttpError as error:
        raise DeliveryFailed(UrlSecrets(spec.url, hide_path=True).mask(reason_of(error))) from None
    if head is None:
        raise DeliveryFailed(f"no response within {spec.timeout_s:g} s")
    if not 200 <= head.status < 300:
        raise DeliveryFailed(
            describe(head.status, response, url),
            is_final=is_final(head.status, spec.format),
            retry_after_s=retry_after_s(head),
        )
    return f"HTTP {head.status}"


def _headers(secrets: tuple[bytes, ...], id: str, body: bytes) -> list[tuple[str, str]]:
    timestamp = int(time.time())
    headers = {
        "Content-Type": "application/json",
        "webhook-id": id,
        "webhook-timestamp": str(timestamp),
        "webhook-signature": " ".join(sign(secret, id, timestamp, body) for secret in secrets),
    }
    return [(name, value) for name, value in headers.items() if value]
