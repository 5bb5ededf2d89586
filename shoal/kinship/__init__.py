"""The interface of kinship 0.4 over a node of Shoal.

A program written for it runs after `import shoal.kinship as kinship`. docs/coming-from.md lists the differences.
New programs should use `shoal.aio` or `shoal.blocking`.

Reading order: `config`, `event`, `run` and `messages` (the operations), then `cluster` for asyncio and `blocking` for
threads.
"""

from shoal.kinship import blocking, rendezvous, ring
from shoal.kinship.cluster import Cluster, EventStream, Keyring
from shoal.kinship.config import Config
from shoal.kinship.event import (
    Event,
    EventsLost,
    Member,
    MemberDead,
    MemberJoined,
    MemberLeft,
    MemberRecovered,
    MemberSuspect,
    MemberUpdated,
    NameConflict,
    State,
    UserMessage,
)
from shoal.kinship.failure import (
    ConfigError,
    JoinError,
    KeyringError,
    KinshipClosed,
    KinshipError,
    MessageTooLarge,
    MetaTooLarge,
    NotAMember,
)
from shoal.kinship.log import log_to_python
from shoal.kinship.stats import Stats
from shoal.protocol.version import PROTOCOL

__all__ = [
    "Cluster",
    "Config",
    "ConfigError",
    "Event",
    "EventStream",
    "EventsLost",
    "JoinError",
    "Keyring",
    "KeyringError",
    "KinshipClosed",
    "KinshipError",
    "Member",
    "MemberDead",
    "MemberJoined",
    "MemberLeft",
    "MemberRecovered",
    "MemberSuspect",
    "MemberUpdated",
    "MessageTooLarge",
    "MetaTooLarge",
    "NameConflict",
    "NotAMember",
    "State",
    "Stats",
    "UserMessage",
    "__version__",
    "blocking",
    "log_to_python",
    "rendezvous",
    "ring",
    "wire_version",
]

__version__ = "0.4.0"
"""The version of kinship whose interface this package follows."""


def wire_version() -> int:
    """Return the version of Shoal's wire protocol, which is unrelated to kinship's."""
    return PROTOCOL.highest
