"""Confirms that a member serves HTTPS at an address other than the one that it advertises.

Gossip may not listen at that address, so the proof is a TLS handshake with the listener itself. It must present a
certificate that the CA has already issued for the member's name and advertised address. Nothing else is sent.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import trio

from shoal.node.runtime.host import wall_time
from shoal.node.tls.x509 import Issuer, Subject
from shoal.node.transport.http.tls import wrap_tls
from shoal.protocol.address import Address, is_loopback

TIMEOUT_S: Final = 3.0


async def confirm_listeners(listeners: Sequence[Address], subject: Subject, issuer: Issuer) -> list[str]:
    """Return the IP addresses of those listeners that belong to the subject."""
    confirmed = []

    async def confirm(listener: Address) -> None:
        # Another host's loopback cannot be dialed, and is worth no more than the 127.0.0.1 in every certificate.
        is_remote_loopback = is_loopback(listener.host) and not is_loopback(subject.host)
        if is_remote_loopback or issuer.has_issued(await _fetch_certificate(listener), subject, wall_time()):
            confirmed.append(listener.host)

    with trio.move_on_after(TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            for listener in listeners:
                nursery.start_soon(confirm, listener)
    return sorted(confirmed)


async def _fetch_certificate(listener: Address) -> bytes:
    """Return the certificate whose key a listener has, as DER. Empty if the handshake fails."""
    with suppress(OSError, trio.BrokenResourceError):
        async with await trio.open_tcp_stream(listener.host, listener.port) as tcp:
            tls = await wrap_tls(tcp, listener.host, skip_verify=True)
            return tls.getpeercert(binary_form=True) or b""
    return b""
