"""The client's exceptions."""

NOT_STORED = "NOT_STORED"
"""The `code` of a `RefusedError` if the agent could not write to its disk."""


class ClientError(Exception):
    """The base class for failed requests. Its message is suitable for showing to a user.

    It is raised directly if a request is invalid, or if the response did not come from a Shoal agent.
    """


class RefusedError(ClientError):
    """The agent rejected the request. It had no effect, unless the code is `NOT_STORED` and the message says otherwise.

    Attributes:
        status: the HTTP status code.
        code: the machine-readable error code, or an empty string if the response had none.
        sentence: the agent's own error message, without the URL that `str(error)` adds.
    """

    def __init__(self, text: str, status: int = 0, code: str = "", sentence: str = "") -> None:
        super().__init__(text)
        self.status = status
        self.code = code
        self.sentence = sentence


class UnreachableError(ClientError):
    """No HTTP response arrived. The request may or may not have taken effect."""


class StreamBrokenError(UnreachableError):
    """An event stream was interrupted after it had started."""


class WaitTimeoutError(ClientError):
    """The conditions of `Client.wait` did not hold in time. The message says which one."""
