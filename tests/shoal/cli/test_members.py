"""`shoal members`: the table, its order and its filters."""

import json

import pytest

from shoal.cli import output
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_2, FakeAgent, three_members

MEMBERS = "GET /v1/cluster/members"


def names(text: str) -> list[str]:
    """Return the names in JSON output."""
    return [entry["name"] for entry in json.loads(text)]


def test_members_notes_a_restart(agent: FakeAgent, run: Run) -> None:
    response = three_members()
    response["members"][0]["restarting_until"] = "2026-01-01T00:00:00.000Z"
    agent.answer(MEMBERS, response)

    assert run("members").stdout.count("restarting") == 1


def test_members_prints_aligned_text_into_a_pipe(agent: FakeAgent, run: Run) -> None:
    agent.answer(MEMBERS, three_members())

    result = run("members")

    lines = result.stdout.splitlines()
    assert result.exit_code == 0
    assert lines[0].split() == ["Name", "Address", "Status", "Since", "RTT", "Tags"]
    assert [line.split()[0] for line in lines[1:]] == ["n1", "n2", "n3"]
    assert {line.index(word) for line, word in zip(lines[1:], ("alive", "alive", "failed"), strict=True)} == {
        lines[0].index("Status")
    }
    assert "rack=a1,role=web" in lines[1]
    assert "1.2ms" in lines[2]
    assert "\x1b" not in result.stdout


def test_members_json_is_the_agents_response(agent: FakeAgent, run: Run) -> None:
    agent.answer(MEMBERS, three_members())

    result = run("members", "--json")

    assert json.loads(result.stdout) == three_members()["members"]


def test_members_are_in_natural_sort_order(agent: FakeAgent, run: Run) -> None:
    """Rows are sorted by name with n2 before n10; --json keeps the agent's order."""
    answer = three_members()
    for entry, name in zip(answer["members"], ("n10", "n2", "4n"), strict=True):
        entry["name"] = name
    agent.answer(MEMBERS, answer)

    table = run("members").stdout.splitlines()[1:]

    assert [line.split()[0] for line in table] == ["4n", "n2", "n10"]
    assert names(run("members", "--json").stdout) == ["n10", "n2", "4n"]


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        (["--status", "failed"], ["n3"]),
        (["--status", "failed", "--status", "alive"], ["n1", "n2", "n3"]),
        (["--name", "n[12]"], ["n1", "n2"]),
        (["--name", "n"], []),
        (["--tag", "role=web"], ["n1", "n2"]),
        (["--tag", "role=web", "--tag", "rack=a1"], ["n1"]),
        (["--status", "left"], []),
    ],
)
def test_members_filters_by_status_name_and_tag(
    agent: FakeAgent, run: Run, flags: list[str], expected: list[str]
) -> None:
    agent.answer(MEMBERS, three_members())

    assert names(run("members", "--json", *flags).stdout) == expected


def test_members_detailed_adds_id_incarnation_and_protocol_versions(agent: FakeAgent, run: Run) -> None:
    listed = three_members()
    listed["members"][1]["protocol"] = {"min": 1, "max": 3, "current": 2}
    agent.answer(MEMBERS, listed)

    text = run("members", "--detailed").stdout

    assert ID_2 in text
    assert "1700000000000" in text
    assert "2(max=3)" in text.split()


@pytest.mark.parametrize("flags", [["--status", "gone"], ["--name", "("], ["--tag", "role"], ["extra"]])
def test_members_usage_errors_exit_2_without_a_request(agent: FakeAgent, run: Run, flags: list[str]) -> None:
    result = run("members", *flags)

    assert result.exit_code == 2
    assert result.stdout == ""
    assert agent.asked == []


def test_members_on_a_terminal_is_a_colored_table(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output, "is_terminal", lambda: True)
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("COLUMNS", "120")
    agent.answer(MEMBERS, three_members())

    text = run("members").stdout

    assert "\x1b[31mfailed" in text
    assert "\x1b[32malive" in text


def test_members_shows_control_characters_as_escapes(agent: FakeAgent, run: Run) -> None:
    answer = three_members()
    answer["members"][1]["tags"] = {"x": "\x1b[2J"}
    agent.answer(MEMBERS, answer)

    text = run("members").stdout

    assert "\x1b" not in text
    assert r"x=\x1b[2J" in text


def test_members_adds_a_last_column_for_dial_only_members(agent: FakeAgent, run: Run) -> None:
    response = three_members()
    response["members"][1] |= {"is_dial_only": True, "gateways": ["n1", "n9"]}
    response["members"][2] |= {"is_dial_only": True, "gateways": []}
    agent.answer(MEMBERS, response)

    lines = run("members").stdout.splitlines()

    assert lines[0].split() == ["Name", "Address", "Status", "Since", "RTT", "Tags", "Dial-only"]
    assert sorted(line[lines[0].index("Dial-only") :] for line in lines[1:]) == ["", "no gateway", "via n1,n9"]
