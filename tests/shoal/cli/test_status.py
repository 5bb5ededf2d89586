"""`shoal status`: its output and exit code."""

import json

import pytest
import trio

from shoal.api.facade.status.packet_loss import Count, Loss
from shoal.protocol.status import Status
from tests.api.http_client import fetch
from tests.api.memory_node import MemoryNode


async def status_with(member_status):
    view = MemoryNode(2)
    view.set_status(2, member_status)
    return (await fetch(view, "GET", "/v1/cluster/status")).json


@pytest.mark.parametrize(
    ("member_status", "code", "words"),
    [(Status.LEFT, 0, ["healthy", "1 alive, 1 left"]), (Status.FAILED, 1, ["degraded", "shoal force-leave n2"])],
)
def test_exit_code_follows_the_findings(agent, run, member_status, code, words):
    answer = trio.run(status_with, member_status) | {"node": "n1\x1b[2J"}
    agent.answer("GET /v1/cluster/status", answer)
    text, as_json = run("status"), run("status", "--json")
    assert (text.exit_code, as_json.exit_code) == (code, code)
    assert all(word in text.stdout for word in words)
    assert "[2J" in text.stdout
    assert "\x1b" not in text.stdout
    assert json.loads(as_json.stdout) == answer


def test_incomplete_check_exits_with_1(agent, run):
    answer = trio.run(status_with, Status.LEFT)
    agent.answer("GET /v1/cluster/status", answer | {"not_asked": 2_300})
    result = run("status")
    assert (result.exit_code, "2,300 not asked" in result.stdout) == (1, True)
    assert "The cluster is healthy" not in result.stdout
    assert run("status", "--json").exit_code == 1


@pytest.mark.parametrize(
    ("member_status", "not_asked", "code"), [(Status.LEFT, 0, 0), (Status.LEFT, 5, 1), (Status.FAILED, 0, 1)]
)
def test_headline_mentions_packet_loss(agent, run, member_status, not_asked, code):
    answer = trio.run(status_with, member_status) | {"not_asked": not_asked}
    note = Loss(("id",), Count(80, 32), Count(40)).describe({"id": "n3"})
    for fields, has_loss in (
        ({"notes": ["Any text."], "note_kinds": ["packet-loss"]}, True),
        ({"notes": [note], "note_kinds": ["restarting"]}, False),
    ):
        agent.answer("GET /v1/cluster/status", answer | fields)
        result = run("status")
        headline = " ".join(result.stdout.partition("Members")[0].split())
        assert result.exit_code == code
        assert ("packet loss" in headline) == has_loss
        assert ("no problems" in headline) == (not has_loss and not answer["findings"])
