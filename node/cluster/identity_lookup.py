"""Finds a peer's gossip address from its HTTP address, with a GET of /v1/cluster/identity over HTTP or HTTPS.

Certificates are not verified. Only the address is used, and the gossip handshake there authenticates the peer.
"""

import msgspec
import trio

from shoal.node.transport.http.client import HttpClient, encode_request
from shoal.node.transport.http.response_head import HttpError
from shoal.node.transport.http.tls import wrap_tls
from shoal.node.transport.tcp import connect
from shoal.node.version import VERSION
from shoal.protocol.address import PORT_MAX, Address, parse_address

PATH = "/v1/cluster/identity"
LOOKUP_TIMEOUT_S = 4.0
"""The deadline for the whole lookup."""
HEAD_SIZE_MAX = 16_384
BODY_SIZE_MAX = 16_384
"""A real response has about 300 bytes."""


class LookupFailed(Exception):
    """No Shoal node responded at the address."""


class _MaybeTls(LookupFailed):
    """The server responded with 400, as some HTTPS servers do for plain HTTP."""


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
    except HttpError:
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
    except (_MaybeTls, HttpError, trio.BrokenResourceError) as without_tls:
        try:
            async with await wrap_tls(await connect(address, LOOKUP_TIMEOUT_S), address.host, skip_verify=True) as tls:
                return await _get(tls, address)
        except (OSError, trio.BrokenResourceError, HttpError):
            raise without_tls from None


async def _get(stream: trio.abc.Stream, address: Address) -> bytes:
    client, body = HttpClient(stream), bytearray()
    headers = [("Host", str(address)), ("User-Agent", f"shoal/{VERSION}"), ("Connection", "close")]
    head = await client.request(encode_request("GET", PATH, headers), HEAD_SIZE_MAX)
    if head.status != 200:
        failure = _MaybeTls if head.status == 400 else LookupFailed
        raise failure(f"{address} responded with HTTP {head.status} and is not a Shoal node")
    is_complete = await client.read_body(body.extend)
    if len(body) > BODY_SIZE_MAX:
        raise LookupFailed(f"{address} sent an HTTP response larger than {BODY_SIZE_MAX} bytes")
    if not is_complete:
        raise HttpError("unexpected EOF")
    return bytes(body)
