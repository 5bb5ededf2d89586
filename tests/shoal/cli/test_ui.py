"""`shoal ui`: the address of the page, with a code where the agent asks for tokens."""

import json

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent

TAGS = "GET /v1/cluster/tags"
CODES = "POST /v1/cluster/sign-in/codes"


def test_ui_prints_the_address(agent: FakeAgent, run: Run) -> None:
    """Without access control lists there is nothing to sign in to."""
    agent.answer(TAGS, {"tags": {}})
    result = run("ui")
    assert (result.exit_code, result.stdout) == (0, f"{agent.url}/ui/\n")


def test_ui_prints_an_address_that_signs_in(agent: FakeAgent, run: Run) -> None:
    """A refusal without a token has the command ask for a code, with its token."""
    agent.answer(TAGS, {"error": "this route needs a token", "code": "UNAUTHORIZED"}, 401)
    agent.answer(CODES, {"code": "c0de", "expires_in_s": 60}, 201)
    result = run("ui", "--json", "--token", "secret")
    assert json.loads(result.stdout) == {"url": f"{agent.url}/ui/#code=c0de"}
    assert agent.last().headers["Authorization"] == "Bearer secret"


def test_ui_of_another_server_is_refused(agent: FakeAgent, run: Run) -> None:
    """An answer without a code is an error in one sentence."""
    agent.answer(TAGS, {}, 403)
    agent.answer(CODES, {}, 201)
    result = run("ui")
    assert result.exit_code == 1
    assert "not a sign-in code" in result.stderr
