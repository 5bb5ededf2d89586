"""Defers a SIGHUP that arrives before the agent can reload. By default, the signal would kill the process.

This uses a handler, because child processes would inherit an ignored or blocked signal.
"""

import signal

_deferred: set[int] = set()


def defer_hangup() -> None:
    """Record SIGHUP until another handler is installed. Call this from the main thread."""
    signal.signal(signal.SIGHUP, lambda number, _: _deferred.add(number))


def replay_hangup() -> None:
    """Raise the deferred signal, if any: the configuration may have changed since it was read."""
    if _deferred:
        signal.raise_signal(_deferred.pop())
