"""TCP checks: passing if the connection, and optionally a TLS handshake, succeeds."""

import trio

from shoal.node.services.checks.dial import DialError, dial, split_address
from shoal.node.services.checks.result import CheckResult, critical, reason_of, timeout_of
from shoal.node.services.checks.tls import wrap_tls
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition


async def check_tcp(definition: CheckDefinition) -> CheckResult:
    """Connect, and close the connection."""
    text = definition.tcp
    stream: trio.abc.Stream
    try:
        with trio.fail_after(timeout_of(definition)):
            stream = tcp = await dial(text)
            if definition.tcp_use_tls:
                stream = await wrap_tls(tcp, split_address(text)[0], definition)
    except trio.TooSlowError:
        return critical(f"dial tcp {text}: i/o timeout")
    except DialError as error:
        return critical(str(error))
    except (OSError, trio.BrokenResourceError) as error:
        return critical(reason_of(error))
    await trio.aclose_forcefully(stream)
    return CheckResult(CheckStatus.PASSING, f"TCP{'+TLS' if definition.tcp_use_tls else ''} connect {text}: Success")
