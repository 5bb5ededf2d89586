"""Finds a peer's gossip address from its HTTP address, with a GET of /v1/cluster/identity over HTTP or HTTPS.

Certificates are not verified. Only the address is used, and the gossip handshake there authenticates the peer.
"""

import ssl

import msgspec
import trio

from shoal.node.runtime.http_parser import h11, make_client_parser
from shoal.node.transport.tcp import connect
from shoal.node.version import VERSION
from shoal.protocol.address import PORT_MAX, Address, parse_address

PATH = "/v1/cluster/identity"
LOOKUP_TIMEOUT_S = 4.0
"""The deadline for the whole lookup."""
HEAD_SIZE_MAX = 16_384
BODY_SIZE_MAX = 16_384
"""A real response has about 300 bytes."""
RECEIVE_SIZE = 4_096


class LookupFailed(Exception):
    """No Shoal node responded at the address."""


class _MaybeTls(LookupFailed):
    """The server closed the connection or responded with 400, as HTTPS servers do for plain HTTP."""


class _Identity(msgspec.Struct, frozen=True):
    address: str


async def look_up_gossip_address(address: Address) -> Address:
    """Return the gossip address of the node behind an HTTP address.

    Raises:
        LookupFailed: no answer in time, not HTTP, not 200, over 16 KiB, or not an identity.
    """
    try:
        with trio.fail_after(LOOKUP_TIMEOUT_S):
            body = await _fetch(address)
    except trio.TooSlowError:
        raise LookupFailed(f"{address} did not send an HTTP response within {LOOKUP_TIMEOUT_S:g} s") from None
    except (OSError, trio.BrokenResourceError, trio.ClosedResourceError):
        raise LookupFailed(f"{address} dropped the connection") from None
    except h11.RemoteProtocolError:
        raise LookupFailed(f"{address} does not speak HTTP") from None
    try:
        found = parse_address(msgspec.json.decode(body, type=_Identity).address)
    except (msgspec.DecodeError, ValueError, RecursionError):  # a ValidationError is a DecodeError
        found = Address("", 0)
    if not 0 < found.port <= PORT_MAX:
        raise LookupFailed(f"{address} speaks HTTP but is not a Shoal node")
    return found


async def _fetch(address: Address) -> bytes:
    """Return the response body, falling back to HTTPS."""
    try:
        async with await connect(address, LOOKUP_TIMEOUT_S) as stream:
            return await _get(stream, address)
    except (_MaybeTls, trio.BrokenResourceError) as without_tls:
        try:
            async with _encrypt(await connect(address, LOOKUP_TIMEOUT_S)) as stream:
                return await _get(stream, address)
        except (OSError, trio.BrokenResourceError, h11.RemoteProtocolError):
            raise without_tls from None


def _encrypt(stream: trio.SocketStream) -> trio.SSLStream[trio.SocketStream]:

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return trio.SSLStream(stream, context, https_compatible=True)


async def _get(stream: trio.abc.Stream, address: Address) -> bytes:
    connection = make_client_parser(HEAD_SIZE_MAX)
    headers = [("Host", str(address)), ("User-Agent", f"shoal/{VERSION}"), ("Connection", "close")]
    request = h11.Request(method="GET", target=PATH, headers=headers)
    await stream.send_all((connection.send(request) or b"") + (connection.send(h11.EndOfMessage()) or b""))
    body = b""
    while True:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            data = bytes(await stream.receive_some(RECEIVE_SIZE))
            if not data and connection.their_state is h11.SEND_RESPONSE and not connection.trailing_data[0]:
                raise _MaybeTls(f"{address} does not respond to HTTP requests")
            connection.receive_data(data)
        elif isinstance(event, h11.Response) and event.status_code != 200:
            failure = _MaybeTls if event.status_code == 400 else LookupFailed
            raise failure(f"{address} responded with HTTP {event.status_code} and is not a Shoal node")
        elif isinstance(event, h11.Data):
            body += event.data
            if len(body) > BODY_SIZE_MAX:
                raise LookupFailed(f"{address} sent an HTTP response larger than {BODY_SIZE_MAX} bytes")
        elif isinstance(event, h11.EndOfMessage | h11.ConnectionClosed) or event is h11.PAUSED:
            return body
