"""The exceptions of kinship, raised in place of Shoal's."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Self

from shoal.node.node import NodeEnded
from shoal.protocol.error import InvalidRequest


class KinshipError(Exception):
    """The base class of this package's exceptions."""


class ConfigError(KinshipError, ValueError):
    """A setting is invalid. `field` is its name."""

    field: str | None = None

    @classmethod
    def about(cls, field: str, problem: str) -> Self:
        """Return the error for one setting."""
        error = cls(f"{field}: {problem}")
        error.field = field
        return error


class UnknownSetting(ConfigError, TypeError):
    """There is no such setting. kinship raises TypeError for this."""


class MetaTooLarge(KinshipError, ValueError):
    """The metadata does not fit into a member's record."""


class MessageTooLarge(KinshipError, ValueError):
    """The data exceeds `max_user_message`, or `max_user_broadcast` for a broadcast."""


class NotAMember(KinshipError, LookupError):
    """The recipient is unknown, dead, has left or has restarted, or is this node itself."""


class JoinError(KinshipError):
    """No seed responded."""


class KeyringError(KinshipError):
    """The key is not installed or is in use, or the cluster was configured without keys."""


class KinshipClosed(KinshipError):
    """The cluster is closed or has left, or belongs to another process. After a crash, the error is the cause."""


@contextmanager
def translated(invalid: type[Exception] = KinshipError) -> Iterator[None]:
    """Convert Shoal's exceptions. `invalid` is the class to raise for a request that the node rejects."""
    try:
        yield
    except NodeEnded as ended:
        raise KinshipClosed(str(ended)) from ended.__cause__
    except InvalidRequest as error:
        raise invalid(str(error)) from None
