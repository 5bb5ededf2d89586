"""`shoal join`, `leave`, `force-leave` and `tags`."""

import json

import pytest

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_3, FakeAgent, Reply, listing, member, three_members

MEMBERS = "GET /v1/cluster/members"


def test_join_sends_all_addresses_in_one_request(agent: FakeAgent, run: Run) -> None:
    agent.answer("POST /v1/agent/join", {"num_joined": 1, "error": ""})

    result = run("join", "10.0.0.1:7946", "host")

    assert result.exit_code == 0
    assert result.stdout == "joined through 1 of 2 addresses\n"
    assert agent.last().params == [("address", "10.0.0.1:7946"), ("address", "host")]
    assert run("join", "10.0.0.1:7946").stdout == "joined through 10.0.0.1:7946\n"


def test_join_without_a_response_exits_1(agent: FakeAgent, run: Run) -> None:
    """If no address responded, the exit code is 1, although the agent returns 200."""
    agent.answer("POST /v1/agent/join", {"num_joined": 0, "error": "x:1: connection refused"})

    result = run("join", "x:1")

    assert result.exit_code == 1
    assert result.stderr == "shoal: x:1: connection refused\n"
    agent.answer("POST /v1/agent/join", {"num_joined": 0, "error": "2 errors occurred: * x:1: refused; * y:1: refused"})
    assert run("join", "x:1", "y:1").stderr == "shoal: x:1: refused; y:1: refused\n"


@pytest.mark.parametrize(
    ("answer", "code", "expected"),
    [
        ({"num_joined": 1, "num_self": 1, "error": "", "warning": "a is this node itself"}, 1, "shoal: a is this node"),
        ({"num_joined": 2, "num_self": 1, "error": ""}, 0, "joined through 1 of 2 addresses\n"),
    ],
)
def test_joining_only_itself_exits_1(
    agent: FakeAgent, run: Run, answer: dict[str, object], code: int, expected: str
) -> None:
    """Nomad's API counts this as a successful join."""
    agent.answer("POST /v1/agent/join", answer)

    result = run("join", "a", "b")

    assert result.exit_code == code
    assert (result.stdout or result.stderr).startswith(expected)


def test_join_json_prints_the_response_on_failure(agent: FakeAgent, run: Run) -> None:
    answer = {"num_joined": 0, "error": "refused"}
    agent.answer("POST /v1/agent/join", answer)

    result = run("join", "x:1", "--json")

    assert (result.exit_code, json.loads(result.stdout)) == (1, answer)


def test_join_without_address_is_a_usage_error(agent: FakeAgent, run: Run) -> None:
    assert run("join").exit_code == 2
    assert agent.asked == []


@pytest.mark.parametrize(("flags", "params"), [([], []), (["--stay"], [("stay", "true")])])
def test_leave_sends_stay_and_the_token(
    agent: FakeAgent, run: Run, flags: list[str], params: list[tuple[str, str]]
) -> None:
    agent.answer("POST /v1/cluster/leave", {"left": True, "stay": bool(flags)})

    result = run("leave", "--token", "secret", *flags)

    assert result.exit_code == 0
    assert agent.last().params == params
    assert agent.last().headers["Authorization"] == "Bearer secret"


def test_unauthorized_leave_explains_how_to_pass_a_token(agent: FakeAgent, run: Run) -> None:
    agent.answer("POST /v1/cluster/leave", {"error": "a token is needed", "code": "UNAUTHORIZED"}, 401)

    result = run("leave")

    assert result.exit_code == 1
    assert result.stderr.count("\n") == 1
    assert "requires a token" in result.stderr
    assert "--token" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("name", ["n3", "n3.global", ID_3, ID_3.lower()])
def test_force_leave_finds_the_member_by_name_and_id(agent: FakeAgent, run: Run, name: str) -> None:
    agent.answer(MEMBERS, three_members())
    agent.routes["PUT /v1/agent/force-leave"] = Reply()

    result = run("force-leave", name, "--prune")

    assert (result.exit_code, result.stdout) == (0, f"{name} is removed from the member list\n")
    assert agent.last().params == [("node", name), ("prune", "true")]


def test_force_leave_of_an_unknown_member_exits_1(agent: FakeAgent, run: Run) -> None:
    """The command has to check, because the route accepts any name."""
    agent.answer(MEMBERS, three_members())

    result = run("force-leave", "n9")

    assert result.exit_code == 1
    assert "no member is named 'n9'" in result.stderr
    assert [asked.method for asked in agent.asked] == ["GET"]


def test_force_leave_of_a_live_member_prints_that_it_stays(agent: FakeAgent, run: Run) -> None:
    agent.answer(MEMBERS, three_members())
    agent.routes["PUT /v1/agent/force-leave"] = Reply()

    assert "refute" in run("force-leave", "n2").stdout


def test_force_leave_needs_no_read_scope(agent: FakeAgent, run: Run) -> None:
    agent.routes[MEMBERS] = Reply(403, b"Permission denied", "text/plain")
    agent.routes["PUT /v1/agent/force-leave"] = Reply()

    assert run("force-leave", "n3").exit_code == 0
    assert agent.last().method == "PUT"


def test_tags_lists_the_local_tags(agent: FakeAgent, run: Run) -> None:
    agent.answer(MEMBERS, three_members())

    assert run("tags").stdout == "rack  a1\nrole  web\n"
    agent.answer(MEMBERS, listing(member(ID_3, "n3", is_local=True)))
    assert run("tags").stderr == "shoal: the agent has no tags\n"


def test_tags_sends_all_changes_in_one_request(agent: FakeAgent, run: Run) -> None:
    """--set and --delete are sent in one request, a value may contain "=", and the resulting tags are printed."""
    agent.answer("PUT /v1/cluster/tags", {"tags": {"a": "b=c"}})

    result = run("tags", "--set", "a=b=c", "--delete", "old", "--json")

    assert json.loads(result.stdout) == {"a": "b=c"}
    assert agent.last().body == {"set": {"a": "b=c"}, "delete": ["old"], "reset": []}


def test_tags_resets_several_keys(agent: FakeAgent, run: Run) -> None:
    agent.answer("PUT /v1/cluster/tags", {"tags": {"role": "web"}})
    assert "web" in run("tags", "--reset", "role,rack", "--reset", "zone").stdout
    assert agent.last().body == {"set": {}, "delete": [], "reset": ["role", "rack", "zone"]}


@pytest.mark.parametrize("tag", ["a", "=b", ""])
def test_invalid_tag_is_a_usage_error(agent: FakeAgent, run: Run, tag: str) -> None:
    assert run("tags", "--set", tag).exit_code == 2
    assert agent.asked == []


def test_force_leave_identifies_a_member_whose_name_is_shared(agent: FakeAgent, run: Run) -> None:
    members = three_members()
    members["members"][2]["name"] = "n2~ABCD"
    agent.answer(MEMBERS, members)
    agent.routes["PUT /v1/agent/force-leave"] = Reply()

    assert members["members"][1]["id"] in run("force-leave", "n2").stdout
