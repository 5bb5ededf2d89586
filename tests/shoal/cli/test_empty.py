"""Empty arguments, such as those from unset shell variables."""

from pathlib import Path

import pytest

from shoal.up.cluster import ClusterPlan
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent, three_members


@pytest.mark.slow
@pytest.mark.parametrize(
    "flag", ["--token", "--token-file", "--data-dir", "--ca-file", "--client-cert", "--client-key", "--name"]
)
def test_empty_flag_is_ignored(agent: FakeAgent, run: Run, flag: str) -> None:
    agent.answer("GET /v1/cluster/members", three_members())

    result = run("members", flag, "")

    assert (result.exit_code, len(result.stdout.splitlines())) == (0, 4)
    assert "Authorization" not in agent.last().headers


def test_empty_token_file_does_not_conflict_with_token(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/members", three_members())
    assert run("members", "--token", "t", "--token-file", "").exit_code == 0
    assert agent.last().headers["Authorization"] == "Bearer t"


def test_empty_path_is_never_the_current_directory(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`up` falls back to a temporary directory, and commands that require a path reject it."""
    plans: list[ClusterPlan] = []

    def run_up(plan: ClusterPlan, _open_screen: object) -> int:
        plans.append(plan)
        return 0

    monkeypatch.setattr("shoal.cli.agent.run_up", run_up)
    monkeypatch.chdir(tmp_path)
    assert run("up", "--base-dir", "").exit_code == 0
    assert plans[0].base_dir is None
    for arguments in (
        ["restore", "x", "--data-dir", ""],
        ["backup", ""],
        ["keys", "new", ""],
        ["license", "apply", ""],
    ):
        result = run(*arguments)
        assert (result.exit_code, "the path must not be empty" in result.stderr) == (2, True), arguments
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("arguments", [["explain", ""], ["token", "revoke", ""], ["keys", "use", ""]])
def test_empty_name_is_rejected_without_a_request(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    result = run(*arguments)
    assert (result.exit_code, result.stderr) == (1, "shoal: the name or ID must not be empty\n")
    assert agent.asked == []


@pytest.mark.parametrize(
    "arguments",
    [
        ["token", "create", "--name", "x", "--scope", "admin"],
        ["license", "issue", "x", "--id", "x", "--max-nodes", "1", "--new-issuer", "y"],
    ],
)
def test_empty_expiry_is_rejected_with_a_hint(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    """An unset shell variable must not create something that never expires."""
    result = run(*arguments, "--expires", "")
    assert result.exit_code == 2
    assert "use 'never'" in result.stderr
    assert agent.asked == []
