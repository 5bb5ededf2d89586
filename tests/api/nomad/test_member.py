"""Members in Nomad's JSON."""

import json
from dataclasses import replace
from typing import Any

import pytest

from shoal.api.http.steps import write_json
from shoal.api.nomad.member import RESERVED_TAGS, leader_address, local_answer, member_answer, members_answer
from shoal.protocol.status import Status
from tests.api.fake_view import FakeView, fake_id, fake_member
from tests.work import finish

MEMBER_KEYS = {
    *("Name", "Addr", "Port", "Tags", "Status", "ProtocolMin", "ProtocolMax", "ProtocolCur"),
    *("DelegateMin", "DelegateMax", "DelegateCur"),
}


@pytest.mark.parametrize(
    ("status", "word"),
    [(Status.ALIVE, "alive"), (Status.SUSPECT, "alive"), (Status.FAILED, "failed"), (Status.LEFT, "left")],
)
def test_member_status_word(status: Status, word: str) -> None:
    """A suspect is shown as alive, as by Serf."""
    assert member_answer(fake_member(2, status), is_leaving=False, is_oldest=False)["Status"] == word


def test_member_has_eleven_keys() -> None:
    """A member has the keys of Nomad's page, with their types."""
    answer = member_answer(fake_member(2), is_leaving=False, is_oldest=False)
    assert set(answer) == MEMBER_KEYS
    assert answer["Name"] == "n2.global"
    assert (answer["Addr"], answer["Port"]) == ("127.0.0.1", 4648)
    assert all(isinstance(answer[key], int) for key in MEMBER_KEYS if key.startswith(("Protocol", "Delegate", "Port")))


def test_member_tags_are_joined() -> None:
    """The user's tags are merged with those that Nomad's clients read; all are text."""
    tags = member_answer(fake_member(1), is_leaving=False, is_oldest=True)["Tags"]
    assert tags == {
        "role": "nomad",
        "rack": "r1",
        "build": "1.0.18",
        "shoal-version": "0.1.0-dev",
        "bootstrap": "1",
        "dc": "dc1",
        "id": fake_id(1),
        "mvn": "1",
        "port": "4647",
        "region": "global",
        "vsn": "1",
    }


@pytest.mark.parametrize("is_oldest", [False, True])
def test_member_tags_of_the_dialect_are_its_own(is_oldest: bool) -> None:
    """A user's tag with a name of Nomad's servers does not replace theirs, and is not shown."""
    plain = replace(fake_member(2), tags={"rack": "r2"})
    member = replace(plain, tags={"rack": "r2", **dict.fromkeys(RESERVED_TAGS, "forged")})
    assert member_answer(member, is_leaving=False, is_oldest=is_oldest) == member_answer(
        plain, is_leaving=False, is_oldest=is_oldest
    )
    assert member_answer(plain, is_leaving=False, is_oldest=True)["Tags"].keys() - {"rack"} <= RESERVED_TAGS


def _listed(view: FakeView) -> Any:
    return json.loads(finish(write_json(members_answer(view))))["Members"]


def test_member_leaving_is_own_state() -> None:
    """Between its leave and its exit the node shows only itself as leaving."""
    view = FakeView()
    view.is_leaving = True
    words = [member["Status"] for member in _listed(view)]
    assert words == ["leaving", "alive", "alive"]
    view.set_status(1, Status.LEFT)
    assert local_answer(view)["Status"] == "left"


def test_suspect_accused_before_is_failed() -> None:
    """A member that was accused before this node met it is failed, and no leader."""
    view = FakeView()
    view.change_member(1, status=Status.SUSPECT, serf_status=Status.FAILED)
    assert [member["Status"] for member in _listed(view)] == [
        "failed",
        "alive",
        "alive",
    ]
    assert leader_address(view) == "127.0.0.1:4648"


def test_leader_is_smallest_alive_id() -> None:
    """The leader is the alive member with the smallest id; without an alive member there is none."""
    view = FakeView()
    assert leader_address(view) == "127.0.0.1:4647"
    view.set_status(1, Status.FAILED)
    view.set_status(2, Status.SUSPECT)
    assert leader_address(view) == "127.0.0.1:4648"
    view.set_status(2, Status.LEFT)
    view.set_status(3, Status.LEFT)
    assert leader_address(view) == ""
