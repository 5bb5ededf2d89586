"""The values of `Node.publish`, which share one key space with the facts of the node itself.

A prefix would separate them, but programs on all releases read a raw value under the key that it was published with.
Nor can the node's one-letter prefixes be reserved, since b"status" starts like the key of a service. So a key belongs
to whichever side uses it first, until that side deletes it. Only keys that the node may need at any time are reserved.
"""

import logging
from collections.abc import Callable, Iterable

from shoal.node.services.publisher import Publish
from shoal.node.view.missing_fact import MISSING_KEY
from shoal.protocol.catalog.check import CHECK_PREFIX
from shoal.protocol.catalog.ending import ENDING_PREFIX
from shoal.protocol.catalog.external import EXTERNAL_PREFIX
from shoal.protocol.catalog.horizon import is_horizon_key
from shoal.protocol.catalog.loss import DIGEST_SIZE, LOSS_PREFIXES, LOSS_RECORD_PREFIX
from shoal.protocol.catalog.manifest import NODE_MANIFEST_KEY
from shoal.protocol.catalog.parts import head_id
from shoal.protocol.catalog.service import SERVICE_PREFIX
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.cluster_token import ID_SIZE, RECORD_PREFIX
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY, COUNT_KEY, IN_DOUBT_KEY, REJECTED_KEY
from shoal.protocol.swim.members.tags import TAGS_KEY
from shoal.protocol.ulid import ULID_SIZE

RESERVED_KEYS = {
    COORDINATE_KEY: "its network coordinate",
    NODE_MANIFEST_KEY: "the manifest of its checks",
    TAGS_KEY: "its tags",
    IN_DOUBT_KEY: "the state of its view",
    MISSING_KEY: "the members that it misses",
    COUNT_KEY: "the number of its facts",
    REJECTED_KEY: "the responses of its seeds",
}
"""What the node publishes under each fixed key."""
_ENTRY_KINDS = {
    SERVICE_PREFIX: "one of its services",
    CHECK_PREFIX: "one of its checks",
    EXTERNAL_PREFIX: "an entry of an external node",
}

_log = logging.getLogger("shoal.service")


class RawValues:
    """Publishes raw values, and tracks which keys hold one."""

    def __init__(self, has_value: Callable[[bytes], bool], publish: Publish) -> None:
        self._has_value = has_value
        self._publish = publish
        self._keys: set[bytes] = set()

    def publish(self, key: bytes, value: bytes | None, metadata: bytes = b"") -> None:
        """Publish a raw value, or delete it with None.

        Raises:
            InvalidRequest: the node uses the key itself, or a limit is exceeded. Nothing is changed.
        """
        is_taken = self._has_value(key) and key not in self._keys
        reserved_for = _reserved_for(key)
        if is_taken or (reserved_for and value is not None):
            use = reserved_for or _ENTRY_KINDS.get(key[:1], "a fact of its own")
            raise InvalidRequest(f"this node uses the key {key!r} for {use}: choose another, such as {b'app/' + key!r}")
        self._publish(key, value, metadata)
        if value is None:
            self._keys.discard(key)
        else:
            self._keys.add(key)

    def require_unused(self, keys: Iterable[bytes]) -> None:
        """Raise InvalidRequest if a registration needs a key that holds a raw value."""
        for key in keys:
            if key in self._keys:
                raise InvalidRequest(
                    f"this registration needs the key {key!r}, under which the program has published a raw value: "
                    "choose another ID, or delete the value with publish(key, None)"
                )

    def release(self, key: bytes) -> None:
        """Give a key to an entry that cannot be rejected: it is already stored, or a record of the cluster."""
        if key in self._keys:
            self._keys.remove(key)
            _log.warning("the raw value under %r was replaced by a catalog entry: publish it under another key", key)


def _reserved_for(key: bytes) -> str:
    """Return what a key is reserved for, or an empty string."""
    if head_id(key) is not None:
        return "a part of a large value"
    if key.startswith(RECORD_PREFIX) and len(key) == len(RECORD_PREFIX) + ID_SIZE:
        return "a cluster token"
    if is_horizon_key(key):
        return "its external nodes"
    is_loss_record = key.startswith(LOSS_RECORD_PREFIX) and len(key) == len(LOSS_RECORD_PREFIX) + DIGEST_SIZE
    is_ending = key.startswith(ENDING_PREFIX) and len(key) == len(ENDING_PREFIX) + ULID_SIZE
    if is_loss_record or is_ending or key.startswith(LOSS_PREFIXES):
        return "a lost service"
    return RESERVED_KEYS.get(key, "")
