"""`shoal explain`: the history of a member."""

import json
import re
from typing import Any

import pytest

from shoal.cli.output import fold
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_3, FakeAgent
from tests.shoal.cli.responses import evidence


def test_explain_prints_each_change_with_its_evidence(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/explain/n3", evidence())

    lines = run("explain", "n3", "--all").stdout.splitlines()

    assert lines[0] == f"n3 ({ID_3}) has failed, as seen by this agent"
    assert lines[1] == "  probes go to 127.0.0.1:7943"
    assert lines[2] == "4 older events were discarded"
    assert re.match(r"\d\d:\d\d:\d\d\.\d{3}  ", lines[4])
    assert lines[4].endswith("member-suspect, suspect at incarnation 7")
    assert lines[5:13] == [
        "  no path led to an answer",
        "  by: n1, n2",
        "  tried:",
        "    direct ping: no answer in 120 ms",
        "    through n4: nack after 80 ms",
        "  last round-trip time: 1.2 ms",
        "  this agent's awareness: 2 (0 is healthy)",
        "  this agent had stalled for 750 ms",
    ]
    assert lines[14].endswith("member-failed, failed at incarnation 7")
    assert len(lines) == 15


def test_explain_reports_an_empty_history(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/explain/n3", evidence(status="alive", entries=[], forgotten=0))

    assert run("explain", "n3").stdout.splitlines() == [
        f"n3 ({ID_3}) is alive, as seen by this agent",
        "  probes go to 127.0.0.1:7943",
        "no events are recorded for this member",
    ]


def test_explain_json_is_the_agents_response(agent: FakeAgent, run: Run) -> None:
    answer = evidence()
    agent.answer("GET /v1/cluster/explain/n3", answer)

    assert json.loads(run("explain", "--json", "n3").stdout) == answer


@pytest.mark.parametrize("flags", [(), ("--all",)])
def test_explain_shows_the_deadline_and_the_watch(agent: FakeAgent, run: Run, flags: tuple[str, ...]) -> None:
    """Both appear only if the agent reports them. A deadline of zero is shown too."""
    outputs = []
    for changes in ({}, {"watched": True}, {"fails_in_s": 1.5}, {"fails_in_s": 0.0}):
        agent.answer("GET /v1/cluster/explain/n3", evidence(status="suspect", **changes))
        outputs.append(run("explain", "n3", *flags).stdout)

    assert [output.count("\n") - outputs[0].count("\n") for output in outputs] == [0, 1, 1, 1]
    assert "watch" in outputs[1]
    assert "1.5" in outputs[2]


def test_explain_url_encodes_the_name(agent: FakeAgent, run: Run) -> None:
    assert run("explain", "a/b?c").exit_code == 1
    assert agent.last().path == "/v1/cluster/explain/a%2Fb%3Fc"


def test_explain_of_an_unknown_member_exits_1(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/explain/n9", {"error": "no member 'n9' is known here", "code": "NOT_FOUND"}, 404)

    result = run("explain", "n9")

    assert result.exit_code == 1
    assert "no member 'n9' is known here" in result.stderr


@pytest.mark.parametrize("answer", [[], {}, {"entries": 1}, evidence(entries=[{"time": "x"}]), None, 3])
def test_explain_rejects_a_malformed_response(agent: FakeAgent, run: Run, answer: Any) -> None:
    agent.answer("GET /v1/cluster/explain/n3", answer)

    result = run("explain", "n3")

    assert result.exit_code == 1
    assert "unexpected response" in result.stderr


@pytest.mark.parametrize("name_length", [2, 64])
def test_explain_fits_one_screen(agent: FakeAgent, run: Run, name_length: int) -> None:
    """However long the history is, the summary begins with the verdict and its reason, and fits 24 by 80."""
    name = "n" * name_length
    suspected, failed = evidence()["entries"]
    suspected |= {"by": [name], "paths": [f"through {name}: the relay itself did not answer"] * 9}
    namesakes = [{"name": f"{name}~ABCD", "address": "127.0.0.1:9", "status": "left"}] * 8
    entries = [suspected] * 60 + [failed | {"text": "timed out"}]
    agent.answer("GET /v1/cluster/explain/n3", evidence(name=name, entries=entries, namesakes=namesakes))

    lines = run("explain", "n3").stdout.splitlines()

    assert "failed" in lines[0]
    assert "timed out" in lines[1]
    assert "~ABCD" in lines[3]
    assert sum(len(fold(line, 80)) for line in lines) < 24
    assert run("explain", "n3", "--all").stdout.count("member-suspect") == 60


def test_explain_leads_with_the_reported_failure_and_the_address(agent: FakeAgent, run: Run) -> None:
    answer = evidence(address="10.0.0.3:7946")
    answer["entries"].insert(0, {**answer["entries"][0], "change": "reported", "text": "stopped responding"})
    agent.answer("GET /v1/cluster/explain/n3", answer)

    lines = run("explain", "n3").stdout.splitlines()

    assert lines[1].endswith("it stopped responding")
    assert lines[2].endswith("10.0.0.3:7946")


@pytest.mark.parametrize(("gateways", "route"), [(["n1", "n2"], "its gateways: n1 and n2"), ([], "no gateway")])
def test_explain_names_the_gateways(agent: FakeAgent, run: Run, gateways: list[str], route: str) -> None:
    agent.answer("GET /v1/cluster/explain/n3", evidence(is_dial_only=True, gateways=gateways))

    output = run("explain", "n3").stdout

    assert "dial-only" in output
    assert route in output
    assert "probes go to" not in output
