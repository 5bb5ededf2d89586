"""TLS from a check to a service."""

import ssl
from contextlib import suppress

import trio

from shoal.node.services.checks.dial import NAME_LENGTH_MAX, encode_host
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.scheduler import ScheduledStream, yield_if_busy
from shoal.sockets import tls_context

_contexts: dict[tuple[bool, tuple[str, ...]], ssl.SSLContext] = {}
"""By whether certificates are verified, and the ALPN protocols: loading the machine's authorities takes some ten ms."""


async def wrap_tls(
    tcp: trio.abc.Stream, host: str, definition: CheckDefinition, protocols: tuple[str, ...] = ()
) -> trio.SSLStream[ScheduledStream]:
    """Complete a TLS handshake with a host, offering protocols (ALPN); the connection is closed if it fails.

    The host's certificate has to name it, or the `tls_server_name` of the check. Each step of the handshake takes
    a turn: the host chooses the keys that it computes with, and may answer many checks at one moment.

    Raises:
        OSError, trio.BrokenResourceError: the handshake failed, for example as the certificate is not trusted; or no
            server can have that name.
    """
    try:
        key = not definition.tls_skip_verify, protocols
        if key not in _contexts:
            _contexts[key] = await trio.to_thread.run_sync(_make_context, *key)
        await yield_if_busy()
        tls = _open(tcp, _contexts[key], definition.tls_server_name or host.partition("%")[0] or "localhost")
        await tls.do_handshake()
    except BaseException:
        await trio.aclose_forcefully(tcp)
        raise
    return tls


def _open(tcp: trio.abc.Stream, context: ssl.SSLContext, name: str) -> trio.SSLStream[ScheduledStream]:
    """Return the stream before its handshake; OSError if no server can have that name."""
    encoded = encode_host(name)  # ssl would encode a name of any length, in quadratic time
    if encoded.isascii() and len(encoded.removesuffix(".")) <= NAME_LENGTH_MAX:
        with suppress(ValueError, TypeError):  # an empty or a long label; a NUL
            return trio.SSLStream(ScheduledStream(tcp), context, server_hostname=encoded, https_compatible=True)
    raise OSError(f"tls: invalid server name {name[:NAME_LENGTH_MAX]!a}")


def _make_context(verify: bool, protocols: tuple[str, ...]) -> ssl.SSLContext:
    context = tls_context()
    if protocols:
        context.set_alpn_protocols(protocols)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
