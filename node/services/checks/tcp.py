"""TCP checks: passing if the connection, and optionally a TLS handshake, succeeds."""

import trio

from shoal.node.services.checks.result import CheckResult, critical, timeout_of
from shoal.node.services.checks.secrets import secrets_of
from shoal.node.transport.http.dial import DialError, dial, reason_of, split_address
from shoal.node.transport.http.tls import SYSTEM_TLS, ClientTls, wrap_tls
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition


async def check_tcp(definition: CheckDefinition, tls: ClientTls = SYSTEM_TLS) -> CheckResult:
    """Connect, and close the connection."""
    text = definition.tcp
    stream: trio.abc.Stream
    try:
        with trio.fail_after(timeout_of(definition)):
            stream = await dial(text)
            if definition.tcp_use_tls:
                name = definition.tls_server_name or split_address(text)[0]
                stream = await wrap_tls(stream, name, skip_verify=definition.tls_skip_verify, tls=tls)
    except trio.TooSlowError:
        return critical(f"dial tcp {text}: i/o timeout")
    except (DialError, OSError, trio.BrokenResourceError) as error:
        return critical(secrets_of(definition).mask(reason_of(error)))  # the address may be a URL by mistake
    await trio.aclose_forcefully(stream)
    return CheckResult(CheckStatus.PASSING, f"TCP{'+TLS' if definition.tcp_use_tls else ''} connect {text}: Success")
