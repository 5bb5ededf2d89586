"""Logs the error that has ended an agent, and chooses the exit code.

Every failure exits with 1, which programs may rely on. A service manager needs to know whether a restart can help, so
it can ask for another code for permanent failures. The variable has no `SHOAL_` prefix, because it is not a
setting, and the agent rejects unknown variables with that prefix.
"""

import logging
import os

from shoal.node.cluster.enrollment import TokenRejected
from shoal.node.cluster.seeds import JoinRefused
from shoal.node.config.parse import ConfigError
from shoal.node.process.crash import describe_crash, log_crash
from shoal.node.process.lifetime import Lifetime, NodeEnded, is_plain_stop
from shoal.node.runtime.shortage import find_shortage
from shoal.node.storage.error import StoreError
from shoal.protocol.error import InvalidRequest, first_error, lone_error

EXIT_FAILED = 1
EXIT_CODE_MAX = 255
PERMANENT_STATUS_VARIABLE = "PERMANENT_FAILURE_STATUS"

KNOWN_FAILURES = (InvalidRequest, StoreError, NodeEnded, JoinRefused)
"""Their messages tell the operator what to do. Any other error is a bug."""

_log = logging.getLogger("shoal.agent")


def report_failure(errors: ExceptionGroup[Exception], lifetime: Lifetime | None) -> tuple[str, int]:
    """Log the failure unless the node has done so; return a message and the exit code.

    `lifetime` is None if the node did not start.
    """
    if lifetime is not None and lifetime.crash is not None:
        return str(lifetime.error), EXIT_FAILED
    _, bugs = errors.split(KNOWN_FAILURES)
    if bugs is not None and (shortage := find_shortage(bugs)):
        _log.error("%s", shortage)
        return shortage, EXIT_FAILED
    if bugs is not None:
        log_crash(lone_error(bugs))
        return f"the node has crashed: {describe_crash(bugs)}", EXIT_FAILED
    failure = first_error(errors)
    _log.error("%s", failure)
    return str(failure), _permanent_exit_code() if _is_permanent(failure) else EXIT_FAILED


def _is_permanent(failure: BaseException) -> bool:
    """Return whether a restart would fail in the same way. A port in use or a full disk can go away."""
    if isinstance(failure, JoinRefused | TokenRejected):
        return failure.is_permanent
    if isinstance(failure, NodeEnded):  # another process has taken over this node's identity
        return not is_plain_stop(failure)
    return isinstance(failure, ConfigError)


def _permanent_exit_code() -> int:
    valid = {str(code): code for code in range(EXIT_FAILED, EXIT_CODE_MAX + 1)}
    return valid.get(os.environ.get(PERMANENT_STATUS_VARIABLE, ""), EXIT_FAILED)


def wants_retry(error: ConfigError) -> bool:
    """Return whether to exit with 1 instead of 2, because the service manager would give up on a passing fault."""
    return not error.is_permanent and PERMANENT_STATUS_VARIABLE in os.environ
