"""The stored form of the member list."""

import msgspec
import pytest

from shoal.node.storage.members import StoredMember, with_states
from shoal.protocol.swim.values.evidence import Cause


@pytest.mark.parametrize(
    ("note", "cause"),
    [
        ("connection refused: the process has exited", Cause.EXITED),
        ("no response from its host", Cause.HOST_SILENT),
        ("revoked", None),
    ],
)
def test_notes_of_an_older_release_get_their_causes(note, cause):
    evidence = {"at": 1, "event": "member-failed", "incarnation": 7, "status": "failed", "note": note}
    times = {"since": 1, "gone_at": 1, "process_seen_at": 0, "listed_until": None}
    row = {"record": b"", "tags": [], "status": "failed", "evidence": [evidence], "dropped": 0, **times}
    (migrated,) = with_states({b"id": msgspec.convert(row, StoredMember)}, ()).values()
    assert [(one.note, one.cause) for one in migrated.evidence] == [(note, cause)]
