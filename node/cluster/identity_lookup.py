"""Finds a peer's gossip address from its HTTP address, with a GET of /v1/cluster/identity over HTTP or HTTPS.

Certificates are not verified. Only the address is used, and the gossip handshake there authenticates the peer.
"""

from contextlib import suppress

import msgspec
import trio

from shoal.node.transport.http.client import HttpClient, encode_request
from shoal.node.transport.http.response_head import HttpError
from shoal.node.transport.http.tls import wrap_tls
from shoal.node.transport.tcp import connect
from shoal.node.version import VERSION
from shoal.protocol.address import Address, parse_address

PATH = "/v1/cluster/identity"
LOOKUP_TIMEOUT_S = 4.0
"""The deadline for the whole lookup."""
HEAD_SIZE_MAX = 16_384
BODY_SIZE_MAX = 16_384
"""A real response has about 300 bytes."""

_UNUSABLE = (OSError, trio.BrokenResourceError, HttpError, msgspec.DecodeError, ValueError, RecursionError)


class _Identity(msgspec.Struct, frozen=True):
    address: str


async def look_up_gossip_address(address: Address) -> Address | None:
    """Return the gossip address of the node behind an HTTP address, or None if no Shoal node responds in time."""
    with trio.move_on_after(LOOKUP_TIMEOUT_S), suppress(*_UNUSABLE, trio.ClosedResourceError):
        found = parse_address(msgspec.json.decode(await _fetch(address), type=_Identity).address)
        return found if found.port else None
    return None


async def _fetch(address: Address) -> bytes:
    """Return the response body, falling back to HTTPS."""
    try:
        async with await connect(address, LOOKUP_TIMEOUT_S) as stream:
            return await _get(stream, address)
    except HttpError, trio.BrokenResourceError:
        async with await wrap_tls(await connect(address, LOOKUP_TIMEOUT_S), address.host, skip_verify=True) as tls:
            return await _get(tls, address)


async def _get(stream: trio.abc.Stream, address: Address) -> bytes:
    client = HttpClient(stream)
    body = bytearray()
    headers = [("Host", str(address)), ("User-Agent", f"shoal/{VERSION}"), ("Connection", "close")]
    head = await client.request(encode_request("GET", PATH, headers), HEAD_SIZE_MAX)
    if head.status != 200:
        failure = HttpError if head.status == 400 else ValueError  # some HTTPS servers respond to plain HTTP with 400
        raise failure(head.status_text)
    is_complete = await client.read_body(body.extend)
    if len(body) > BODY_SIZE_MAX:
        raise ValueError("the response is too large")
    if not is_complete:
        raise HttpError("unexpected EOF")
    return bytes(body)
