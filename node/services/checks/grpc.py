"""gRPC checks: passing if one call of grpc.health.v1.Health/Check on a new connection returns SERVING.

    HealthCheckRequest  { string service = 1; }
    HealthCheckResponse { ServingStatus status = 1; }

These two messages are simple enough to encode without a protobuf library. Error messages follow Consul 1.8.7.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

import h2.config
import h2.connection
import h2.errors
import h2.events
import h2.exceptions
import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services.checks.result import CheckResult, critical, timeout_of
from shoal.node.transport.http.dial import DialError, dial, reason_of, split_address
from shoal.node.transport.http.proxy import find_proxy
from shoal.node.transport.http.response_head import HttpError
from shoal.node.transport.http.throttle import READ_SIZE, RECEIVED_MAX, ReadThrottle
from shoal.node.transport.http.tls import HTTP2, SYSTEM_TLS, ClientTls, wrap_tls
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.url_mask import mask_url

SLICE_SIZE: Final = 256
"""Bytes passed to h2 without yielding: after many settings, a single 9-byte frame can cost it a millisecond."""
EVENTS_MAX: Final = 256
"""HTTP/2 events per call. A normal response has about eight."""

FRAME_HEAD_SIZE: Final = 9
"""The payload size (3 bytes), type, flags and stream ID (4 bytes) of an HTTP/2 frame."""
GOAWAY: Final = 7
"""A frame type. The payload starts with the ID of the last stream that the server will process."""

METHOD_PATH: Final = "/grpc.health.v1.Health/Check"
CONTENT_TYPE: Final = "application/grpc"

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


class _Unprocessed(CallFailed):
    """The server turned the call away before processing it, so it is safe to retry."""


async def check_grpc(definition: CheckDefinition, tls: ClientTls = SYSTEM_TLS) -> CheckResult:
    """Check the health of a server, or of the service named after a slash."""
    target = definition.grpc
    address, _, service = target.partition("/")
    try:
        with trio.fail_after(timeout_of(definition)):
            try:
                status = await _call(definition, address, service, tls)
            except _Unprocessed:  # gRPC clients retry this once, on a new connection
                status = await _call(definition, address, service, tls)
    except trio.TooSlowError:
        return critical(str(CallFailed("DeadlineExceeded", "context deadline exceeded")))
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
    try:
        return await _Call(scheme, authority, service).run(stream)
    finally:
        await trio.aclose_forcefully(stream)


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


class _Call:
    """One health call over HTTP/2."""

    def __init__(self, scheme: str, authority: str, service: str) -> None:
        self._connection = h2.connection.H2Connection(h2.config.H2Configuration(validate_inbound_headers=False))
        self._connection.decoder.max_header_list_size = RECEIVED_MAX
        self._connection.initiate_connection()
        self._id = self._connection.get_next_available_stream_id()
        headers = (
            (":method", "POST"),
            (":scheme", scheme),
            (":path", METHOD_PATH),
            (":authority", authority),
            ("content-type", CONTENT_TYPE),
            ("te", "trailers"),
            ("user-agent", "Consul Health Check"),
        )
        self._connection.send_headers(self._id, headers)
        self._connection.send_data(self._id, encode_request(service), end_stream=True)
        self._headers: dict[str, str] = {}
        """Headers and trailers."""
        self._body = b""
        self._event_count = 0
        self._unparsed = bytearray()
        """The start of a frame whose end has not arrived."""

    async def run(self, stream: trio.abc.Stream) -> int:
        """Send the request and return the serving status.

        Raises:
            CallFailed: the server rejects the call, does not speak gRPC, or hangs up.
        """
        received = 0
        throttle = ReadThrottle()
        is_complete = False
        try:
            while not is_complete:
                with suppress(trio.BrokenResourceError):  # the server may have responded and closed already
                    await stream.send_all(self._connection.data_to_send())
                data = await stream.receive_some(READ_SIZE)
                await throttle.wait()
                received += len(data)
                if not data or received > RECEIVED_MAX:
                    raise CallFailed("Unavailable", "transport is closing" if not data else "the response is too long")
                is_complete = await self._feed(bytes(data))
        except h2.exceptions.ProtocolError, trio.BrokenResourceError:
            raise CallFailed("Unavailable", "connection closed") from None
        return self._read_response()

    async def _feed(self, data: bytes) -> bool:
        """Pass received bytes to h2 in slices, and return whether the response is complete."""
        for begin in range(0, len(data), SLICE_SIZE):
            await yield_if_busy()
            for frame in self._split_frames(data[begin : begin + SLICE_SIZE]):
                if frame[3] == GOAWAY:
                    self._handle_goaway(frame[FRAME_HEAD_SIZE:])
                    continue
                for event in self._connection.receive_data(frame):
                    self._event_count += 1
                    if self._handle_event(event):
                        return True
            if self._event_count > EVENTS_MAX:
                raise CallFailed("Unavailable", "the response is too long")
        return False

    def _split_frames(self, data: bytes) -> Iterator[bytes]:
        """Yield the frames that these bytes complete."""
        self._unparsed += data
        while len(self._unparsed) >= FRAME_HEAD_SIZE:
            size = int.from_bytes(self._unparsed[:3], "big")
            if size > self._connection.max_inbound_frame_size:
                raise CallFailed("Unavailable", "connection closed")
            if len(self._unparsed) < FRAME_HEAD_SIZE + size:
                return
            yield bytes(self._unparsed[: FRAME_HEAD_SIZE + size])
            del self._unparsed[: FRAME_HEAD_SIZE + size]

    def _handle_goaway(self, payload: bytes) -> None:
        """Keep waiting if the server will still finish this call (RFC 9113, section 6.8).

        h2 never sees the frame: it would treat the connection as closed, and reject the rest of the response.
        """
        if int.from_bytes(payload[:4], "big") & 0x7FFF_FFFF < self._id:
            raise _Unprocessed("Unavailable", "the connection is draining")

    def _handle_event(self, event: h2.events.Event) -> bool:
        """Handle an HTTP/2 event, and return whether the response is complete."""
        if getattr(event, "stream_id", self._id) != self._id:  # a pushed stream or the connection itself
            return False
        match event:
            case h2.events.ResponseReceived(headers=headers) | h2.events.TrailersReceived(headers=headers):
                for name, value in headers:
                    self._headers[bytes(name).decode("latin-1")] = bytes(value).decode("latin-1")
            case h2.events.DataReceived(data=data, flow_controlled_length=size):
                self._body += data
                self._connection.acknowledge_received_data(size, self._id)
            case h2.events.StreamReset(error_code=h2.errors.ErrorCodes.REFUSED_STREAM):
                raise _Unprocessed("Unavailable", "stream terminated by RST_STREAM with error code: REFUSED_STREAM")
            case h2.events.StreamReset():
                raise CallFailed("Unavailable", "transport is closing")
            case h2.events.StreamEnded():
                return True
        return False

    def _read_response(self) -> int:
        status = self._headers.get(":status", "")
        kind = self._headers.get("content-type", "")
        if status != "200" or not kind.startswith(CONTENT_TYPE):
            description = f"{status} with the content type {kind!r} is not a gRPC response"
            raise CallFailed("Unknown", description, summary="not a gRPC response")
        code = self._headers.get("grpc-status", "")
        if code != "0":
            numbers = list(map(str, range(len(CODES))))
            name = CODES[numbers.index(code)] if code in numbers else f"Code({code})"
            raise CallFailed(name, unquote(self._headers.get("grpc-message", "")), summary="")
        return decode_response(self._body)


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
