"""TCP checks: passing if the connection, and optionally a TLS handshake, succeeds."""

import ssl
from contextlib import suppress
from typing import Final

import trio

from shoal.node.services.checks.result import CheckResult, critical, timeout_of
from shoal.node.services.checks.secrets import secrets_of
from shoal.node.transport.http.dial import DialError, dial, reason_of, split_address
from shoal.node.transport.http.tls import SYSTEM_TLS, ClientTls, wrap_tls
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition

VERDICT_WAIT_S: Final = 1.0
"""How long a server has to reject the client certificate. Most servers end the wait by closing the connection."""
_REJECTIONS: Final = ("CERTIFICATE", "UNKNOWN_CA", "ACCESS_DENIED", "HANDSHAKE_FAILURE", "DECRYPT_ERROR")
"""Parts of the names of the alerts that reject a certificate. Other alerts may only respond to the abrupt close."""


async def check_tcp(definition: CheckDefinition, tls: ClientTls = SYSTEM_TLS) -> CheckResult:
    """Connect, and close the connection."""
    text = definition.tcp
    deadline = trio.current_time() + timeout_of(definition)
    try:
        with trio.fail_at(deadline):
            tcp = await dial(text)
            secured = None
            if definition.tcp_use_tls:
                name = definition.tls_server_name or split_address(text)[0]
                secured = await wrap_tls(tcp, name, skip_verify=definition.tls_skip_verify, tls=tls)
        try:
            if secured is not None and tls.has_certificate and secured.version() == "TLSv1.3":
                with trio.move_on_at(min(deadline, trio.current_time() + VERDICT_WAIT_S)):
                    await _raise_if_rejected(secured, tcp)
        finally:
            await trio.aclose_forcefully(secured or tcp)
    except trio.TooSlowError:
        return critical(f"dial tcp {text}: i/o timeout")
    except (DialError, OSError, trio.BrokenResourceError) as error:
        return critical(secrets_of(definition).mask(reason_of(error)))  # the address may be a URL by mistake
    return CheckResult(CheckStatus.PASSING, f"TCP{'+TLS' if definition.tcp_use_tls else ''} connect {text}: Success")


async def _raise_if_rejected(secured: trio.abc.ReceiveStream, tcp: trio.SocketStream) -> None:
    """Wait for the server's response to the client certificate, and raise `BrokenResourceError` if it is a rejection.

    In TLS 1.3, the client's handshake ends before the server has checked the certificate, and only a rejection is
    announced. Closing the sending half makes a server that has accepted it close the connection, instead of waiting
    for a request.
    """
    with suppress(trio.BrokenResourceError):  # an alert can still be read after a reset
        await tcp.send_eof()
    try:
        await secured.receive_some(1)
    except trio.BrokenResourceError as error:
        cause = error.__cause__
        reason = (cause.reason or "") if isinstance(cause, ssl.SSLError) else ""
        if any(part in reason for part in _REJECTIONS):
            raise
