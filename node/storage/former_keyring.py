"""Reads the keyring format of older data directories, whose key changes are unsigned.

msgpack [1, cluster id, [primary since, primary key], [[added at, key] or [retired at, key id], ...]]
"""

from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import ULID_SIZE, ClusterId
from shoal.protocol.wire.field import expect_blob, expect_bytes, expect_int, expect_tuple, unpack
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_ID_SIZE, KEY_VERSION_MAX

VERSION = 1


def read_keyring(blob: bytes) -> tuple[Keyring, bool]:
    """Decode a stored keyring, and return it with whether it was in the old format.

    Raises:
        MalformedMessage: it is damaged, or of a later version.
    """
    fields = unpack(blob)
    if type(fields) is not tuple or fields[:1] != (VERSION,):
        return Keyring.decode(blob), False
    _, cluster_id, in_use, rows = expect_tuple(fields, "keyring", 4)
    used, key_in_use = expect_tuple(in_use, "key in use", 2)
    expect_bytes(key_in_use, "key in use", CLUSTER_KEY_SIZE)
    added = {key_in_use: 0}
    retired = []
    for row in rows if type(rows) is tuple else ():
        stamp, key = expect_tuple(row, "keyring entry", 2)
        expect_int(stamp, "stamp", KEY_VERSION_MAX)
        if len(expect_blob(key, "key", CLUSTER_KEY_SIZE)) == CLUSTER_KEY_SIZE:
            added[key] = stamp
        else:
            retired.append((stamp, expect_bytes(key, "key id", KEY_ID_SIZE)))
    keyring = Keyring.from_keys(
        ClusterId(expect_bytes(cluster_id, "cluster id", ULID_SIZE)),
        [(stamp, key) for key, stamp in added.items()],
        0,
        expect_int(used, "stamp", KEY_VERSION_MAX),
        retired=[key_id for _, key_id in sorted(retired)],
    )
    return keyring, True
