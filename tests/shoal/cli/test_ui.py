"""`shoal ui`: the dashboard's URL, with a sign-in code if the agent requires tokens."""

import json

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent

TAGS = "GET /v1/cluster/tags"
CODES = "POST /v1/cluster/sign-in/codes"


def test_ui_prints_a_plain_url_without_acls(agent: FakeAgent, run: Run) -> None:
    agent.answer(TAGS, {"tags": {}})
    result = run("ui")
    assert (result.exit_code, result.stdout) == (0, f"{agent.url}/ui/\n")


def test_ui_prints_a_sign_in_url_if_a_token_is_required(agent: FakeAgent, run: Run) -> None:
    agent.answer(TAGS, {"error": "this route needs a token", "code": "UNAUTHORIZED"}, 401)
    agent.answer(CODES, {"code": "c0de", "expires_in_s": 60}, 201)
    result = run("ui", "--json", "--token", "secret")
    assert json.loads(result.stdout) == {"url": f"{agent.url}/ui/#code=c0de"}
    assert agent.last().headers["Authorization"] == "Bearer secret"


def test_ui_rejects_a_response_without_a_code(agent: FakeAgent, run: Run) -> None:
    agent.answer(TAGS, {}, 403)
    agent.answer(CODES, {}, 201)
    result = run("ui")
    assert result.exit_code == 1
    assert "unexpected response" in result.stderr
