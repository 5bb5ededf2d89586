"""The status of a member."""

from enum import Enum


class Status(str, Enum):  # noqa: UP042  # StrEnum would change what programs print
    """A member's status, derived from signed statements and this node's suspicion timer.

    In order of severity: alive, suspect, failed, left. Only the native API shows `suspect`; the Nomad and Consul APIs
    report it as alive, as Serf does.
    """

    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    LEFT = "left"
