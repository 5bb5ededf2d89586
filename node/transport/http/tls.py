"""TLS client connections."""

import ssl
from contextlib import suppress

import trio

from shoal.node.runtime.host import run_in_thread
from shoal.node.runtime.scheduler import ScheduledStream, yield_if_busy
from shoal.node.runtime.sockets import tls_context
from shoal.node.transport.http.dial import NAME_LENGTH_MAX, encode_host

_contexts: dict[tuple[bool, tuple[str, ...]], ssl.SSLContext] = {}
"""Cached by verification mode and ALPN protocols, because loading the system's CAs takes tens of milliseconds."""


async def wrap_tls(
    tcp: trio.abc.Stream, name: str, protocols: tuple[str, ...] = (), *, skip_verify: bool
) -> trio.SSLStream[ScheduledStream]:
    """Perform a TLS handshake that offers `protocols` through ALPN. The connection is closed if it fails.

    The certificate must match `name`. Each step yields to the scheduler, because the server chooses how expensive it is
    and may respond to many checks at once.

    Raises:
        OSError, trio.BrokenResourceError: the handshake failed, or the server name is invalid.
    """
    try:
        key = not skip_verify, protocols
        if key not in _contexts:
            _contexts[key] = await run_in_thread(_make_context, *key)
        await yield_if_busy()
        tls = _open(tcp, _contexts[key], name.partition("%")[0] or "localhost")
        await tls.do_handshake()
    except BaseException:
        await trio.aclose_forcefully(tcp)
        raise
    return tls


def _open(tcp: trio.abc.Stream, context: ssl.SSLContext, name: str) -> trio.SSLStream[ScheduledStream]:
    """Wrap a stream without starting the handshake. Raises OSError if the server name is invalid."""
    encoded = encode_host(name)  # ssl would encode a name of any length, in quadratic time
    # A trailing dot matters only to the resolver. Neither certificates nor SNI have one (RFC 6066, section 3).
    encoded = encoded.removesuffix(".")
    if encoded.isascii() and len(encoded) <= NAME_LENGTH_MAX:
        with suppress(ValueError, TypeError):  # an empty or a long label; a NUL
            return trio.SSLStream(ScheduledStream(tcp), context, server_hostname=encoded, https_compatible=True)
    raise OSError(f"tls: invalid server name {name[:NAME_LENGTH_MAX]!a}")


def _make_context(verify: bool, protocols: tuple[str, ...]) -> ssl.SSLContext:
    context = tls_context()
    # As in Go, a chain may end at any trusted certificate. By default, OpenSSL requires a self-signed root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if protocols:
        context.set_alpn_protocols(protocols)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
