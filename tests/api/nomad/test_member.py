"""Members in Nomad's JSON."""

import json
from typing import Any

import pytest

from shoal.api.http.encoding import write_json
from shoal.api.nomad.member import RESERVED_TAGS, leader_address, local_answer, members_answer
from shoal.node.version import VERSION
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, member_id
from tests.support.work import finish

MEMBER_KEYS = {
    *("Name", "Addr", "Port", "Tags", "Status", "ProtocolMin", "ProtocolMax", "ProtocolCur"),
    *("DelegateMin", "DelegateMax", "DelegateCur"),
}


def _listed(view: MemoryNode) -> Any:
    return json.loads(finish(write_json(members_answer(view))))["Members"]


@pytest.mark.parametrize(
    ("status", "word"),
    [(Status.ALIVE, "alive"), (Status.SUSPECT, "alive"), (Status.FAILED, "failed"), (Status.LEFT, "left")],
)
async def test_member_status_names(status: Status, word: str) -> None:
    """A suspect is shown as alive, as by Serf."""
    view = MemoryNode()
    view.set_status(2, status)
    assert _listed(view)[1]["Status"] == word


async def test_member_has_the_keys_and_types_that_nomad_documents() -> None:
    answer = _listed(MemoryNode())[1]
    assert set(answer) == MEMBER_KEYS
    assert answer["Name"] == "n2.global"
    assert (answer["Addr"], answer["Port"]) == ("127.0.0.1", 4648)
    assert all(isinstance(answer[key], int) for key in MEMBER_KEYS if key.startswith(("Protocol", "Delegate", "Port")))


async def test_member_tags_are_merged() -> None:
    """The user's tags are merged with those that Nomad's clients read; all are text."""
    tags = _listed(MemoryNode())[0]["Tags"]
    assert tags == {
        "role": "nomad",
        "rack": "r1",
        "build": "1.0.18",
        "shoal-version": VERSION,
        "bootstrap": "1",
        "dc": "dc1",
        "id": member_id(1),
        "mvn": "1",
        "port": "4647",
        "region": "global",
        "vsn": "1",
    }


async def test_user_tags_do_not_override_nomad_tags() -> None:
    forged = dict.fromkeys(RESERVED_TAGS - {"dc", "region"}, "forged")  # the node itself rejects these two
    plain, tagged = MemoryNode(), MemoryNode(tags={"rack": "r1", **forged})
    tagged.change_member(2, tags={"rack": "r2", **forged})
    assert _listed(tagged) == _listed(plain)
    assert _listed(plain)[0]["Tags"].keys() - {"rack"} <= RESERVED_TAGS


async def test_only_the_local_member_is_shown_as_leaving(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    monkeypatch.setattr(MemoryNode, "is_leaving", True)
    words = [member["Status"] for member in _listed(view)]
    assert words == ["leaving", "alive", "alive"]
    view.set_status(1, Status.LEFT)
    assert local_answer(view)["Status"] == "left"


async def test_suspect_never_seen_alive_is_failed_and_not_leader() -> None:
    view = MemoryNode(2)
    view.add_member(0, accused=True)
    assert [member["Status"] for member in _listed(view)] == ["failed", "alive", "alive"]
    assert leader_address(view) == "127.0.0.1:4647"


async def test_leader_is_smallest_alive_id() -> None:
    """The leader is the alive member with the smallest ID; without an alive member there is none."""
    view = MemoryNode()
    assert leader_address(view) == "127.0.0.1:4647"
    view.add_member(0)
    view.set_status(0, Status.SUSPECT)
    assert leader_address(view) == "127.0.0.1:4646"
    view.set_status(0, Status.FAILED)
    assert leader_address(view) == "127.0.0.1:4647"
    view = MemoryNode(1)
    view.set_status(1, Status.LEFT)
    assert leader_address(view) == ""
