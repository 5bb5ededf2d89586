"""gRPC checks: passing if one call of grpc.health.v1.Health/Check on a new connection returns SERVING.

    HealthCheckRequest  { string service = 1; }
    HealthCheckResponse { ServingStatus status = 1; }

These two messages are simple enough to encode without a protobuf library. Error messages follow Consul 1.8.7.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

import trio

from shoal.node.services.checks.result import CheckResult, critical, timeout_of
from shoal.node.transport.http.dial import DialError, dial, reason_of, split_address
from shoal.node.transport.http.http2 import Http2Client
from shoal.node.transport.http.proxy import find_proxy
from shoal.node.transport.http.response_head import HttpError, Unprocessed
from shoal.node.transport.http.tls import HTTP2, SYSTEM_TLS, ClientTls, wrap_tls
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.url_mask import mask_url

METHOD_PATH: Final = "/grpc.health.v1.Health/Check"
CONTENT_TYPE: Final = "application/grpc"
HEADERS: Final = (("content-type", CONTENT_TYPE), ("te", "trailers"), ("user-agent", "Consul Health Check"))

PREFIX_SIZE: Final = 5
"""The prefix of a message: a compression flag (1 byte) and its size (4 bytes, big-endian)."""
SERVICE_TAG: Final = b"\x0a"
"""Field 1, text."""
STATUS_TAG: Final = 0x08
"""Field 1, a number."""
SERVING: Final = 1
"""The others are unknown (0), not serving (2) and no such service (3)."""
UNHEALTHY: Final = "gRPC application didn't report service healthy"

CODES: Final = (
    *("OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists"),
    *("PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented"),
    *("Internal", "Unavailable", "DataLoss", "Unauthenticated"),
)
"""The names of gRPC's codes, by number."""


class CallFailed(Exception):
    """The call failed with a gRPC status code."""

    def __init__(self, code: str, description: str, summary: str | None = None) -> None:
        """If the description quotes the server, `summary` must replace it with the agent's own words, or with ""."""
        super().__init__(f"rpc error: code = {code} desc = {description}")
        known_code = code if code in CODES else "Unknown"
        summary = description if summary is None else summary
        self.reason = f"rpc error: code = {known_code}" + (f" desc = {summary}" if summary else "")


async def check_grpc(definition: CheckDefinition, tls: ClientTls = SYSTEM_TLS) -> CheckResult:
    """Check the health of a server, or of the service named after a slash."""
    target = definition.grpc
    address, _, service = target.partition("/")
    try:
        with trio.fail_after(timeout_of(definition)):
            try:
                status = await _call(definition, address, service, tls)
            except Unprocessed:  # gRPC clients retry this once, on a new connection
                status = await _call(definition, address, service, tls)
    except trio.TooSlowError:
        return critical(str(CallFailed("DeadlineExceeded", "context deadline exceeded")))
    except HttpError as error:
        return critical(str(CallFailed("Unavailable", str(error))))
    except CallFailed as error:
        return CheckResult(CheckStatus.CRITICAL, str(error), error.reason)
    if status != SERVING:
        return critical(UNHEALTHY)
    return CheckResult(CheckStatus.PASSING, f"gRPC check {mask_url(target)}: success")


async def _call(definition: CheckDefinition, address: str, service: str, tls: ClientTls) -> int:
    scheme, authority = "http", address
    if definition.grpc_use_tls:
        scheme, authority = "https", definition.tls_server_name or address
    stream = await _connect(definition, address, tls)
    client = Http2Client(stream)
    body = bytearray()
    try:
        await client.request("POST", scheme, authority, METHOD_PATH, HEADERS, encode_request(service))
        await client.read_to_end(body.extend)
    finally:
        await trio.aclose_forcefully(stream)
    _check_success({name.decode("latin-1"): value.decode("latin-1") for name, value in client.fields})
    return decode_response(bytes(body))


async def _connect(definition: CheckDefinition, address: str, tls: ClientTls) -> trio.abc.Stream:
    """Open a connection.

    Raises:
        CallFailed: nothing accepts the connection, or TLS fails.
    """
    reason = "Error while dialing"
    try:
        proxy = find_proxy("https", address, skip_verify=definition.tls_skip_verify, tls=tls)
        tcp = await (dial(address) if proxy is None else proxy.open_tunnel(address))
        if not definition.grpc_use_tls:
            return tcp
        reason = "authentication handshake failed:"
        name = definition.tls_server_name or split_address(address)[0]
        return await wrap_tls(tcp, name, HTTP2, skip_verify=definition.tls_skip_verify, tls=tls)
    except (DialError, HttpError, OSError, trio.BrokenResourceError) as error:
        why = f'connection error: desc = "transport: {reason} {reason_of(error)}"'
        raise CallFailed("Unavailable", why, error.summary if isinstance(error, HttpError) else None) from None


def _check_success(fields: dict[str, str]) -> None:
    """Raise CallFailed unless the headers and trailers are those of a successful call."""
    status = fields.get(":status", "")
    kind = fields.get("content-type", "")
    if status != "200" or not kind.startswith(CONTENT_TYPE):
        description = f"{status} with the content type {kind!r} is not a gRPC response"
        raise CallFailed("Unknown", description, summary="not a gRPC response")
    code = fields.get("grpc-status", "")
    if code != "0":
        numbers = list(map(str, range(len(CODES))))
        name = CODES[numbers.index(code)] if code in numbers else f"Code({code})"
        raise CallFailed(name, unquote(fields.get("grpc-message", "")), summary="")


def encode_request(service: str) -> bytes:
    """Encode a HealthCheckRequest with its prefix; an empty service is the server as a whole."""
    name = service.encode(errors="replace")
    message = SERVICE_TAG + _varint(len(name)) + name if name else b""
    return b"\0" + len(message).to_bytes(PREFIX_SIZE - 1, "big") + message


def decode_response(body: bytes) -> int:
    """Decode the status of a HealthCheckResponse with its prefix; a missing one is 0.

    Unknown fields are skipped, as protobuf requires.

    Raises:
        CallFailed: it is anything else.
    """
    message = body[PREFIX_SIZE:]
    if body[:PREFIX_SIZE] == b"\0" + len(message).to_bytes(PREFIX_SIZE - 1, "big"):
        with suppress(StopIteration, ValueError):
            return _find_status(iter(message))
    raise CallFailed("Internal", "the response is not a HealthCheckResponse")


def _find_status(message: Iterator[int]) -> int:
    """Return the status field; raises StopIteration or ValueError if the message is malformed."""
    status = 0
    for first in message:
        tag = _read_varint(first, message)
        wire_type = tag & 7
        if wire_type not in (0, 1, 2, 5):  # a number, 8 bytes, a length and as many bytes, 4 bytes
            raise ValueError("unknown wire type")
        number = {1: 8, 5: 4}.get(wire_type) or _read_varint(next(message), message)
        if tag == STATUS_TAG:
            status = number if number < 0x80 else 0  # no such status is defined
        for _ in range(number if wire_type else 0):
            next(message)
    return status


def _read_varint(byte: int, rest: Iterator[int]) -> int:
    number = 0
    for shift in range(0, 64, 7):
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number
        byte = next(rest)
    raise ValueError("the number is too long")


def _varint(number: int) -> bytes:
    """Encode a number in base 128, the lowest digits first, with the top bit set in all bytes but the last."""
    out = bytearray()
    while number >= 0x80:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes((*out, number))
