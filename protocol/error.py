"""The protocol's exceptions: bad input from the network, and bad requests from the local user."""


class MalformedMessage(Exception):
    """Received bytes are not a valid message.

    This is the only exception that a decoder of network input raises, and it leaves all state unchanged. The text says
    what was found and what is allowed ("frame must be 1 to 65536 bytes, not 0").
    """


class BadSignature(Exception):
    """A statement is well formed, but its signature is invalid.

    Raised by `protocol.security.verifier`. Members relay only statements that they have verified, so the sender of the
    authenticated packet is at fault.
    """


class InvalidRequest(ValueError):
    """A local user or program made a request that cannot be carried out. Nothing was changed."""


class Backpressure(Exception):
    """The node has no capacity for another event. Nothing was changed; try again after `retry_after_s` seconds."""

    def __init__(self, retry_after_s: float) -> None:
        super().__init__(f"events are fired faster than members receive them: try again in {retry_after_s:.2g} s")
        self.retry_after_s = retry_after_s


def first_error(error: BaseException) -> BaseException:
    """Return the first exception in nested groups, or the exception itself if it is not a group."""
    return first_error(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def lone_error(error: BaseException) -> BaseException:
    """Like `first_error`, but keep a group of several exceptions, so that none is lost."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
