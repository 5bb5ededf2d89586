"""The client commands read variables and flags as the agent does."""

import pytest

from shoal.client import Client
from shoal.node.storage.lock import DirectoryLock

TOKEN = "a" * 64


@pytest.mark.parametrize("form", ['"{}"', "'{}'\r", "{}\r"])
def test_variables_ignore_quotes_and_line_endings(form, run, agent, monkeypatch, tmp_path, request):
    request.addfinalizer(DirectoryLock.acquire(tmp_path).release)  # the fake agent runs in this process
    agent.answer("POST /v1/cluster/leave", {})
    (tmp_path / "admin.token").write_text(TOKEN)
    (tmp_path / "admin.token").chmod(0o600)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SHOAL_HTTP_ADDR", form.format(agent.url))
    sources = {"SHOAL_TOKEN": TOKEN, "SHOAL_TOKEN_FILE": tmp_path / "admin.token", "SHOAL_DATA_DIR": "~"}
    for chosen in sources:
        for variable, value in sources.items():
            monkeypatch.setenv(variable, form.format(value if variable == chosen else ""))
        assert run("leave").exit_code == 0
        assert agent.last().headers["Authorization"] == f"Bearer {TOKEN}"
        client = Client.from_environ()
        assert (client.url, client.token) == (agent.url, TOKEN)


@pytest.mark.parametrize(("value", "is_doubted"), [('"abc"', False), ("-Xmx1g -Dmode=fast", False), ("1,b=2", True)])
def test_tag_value_is_sent_as_written(run, agent, value, is_doubted):
    agent.answer("PUT /v1/cluster/tags", {"tags": {"a": value}})
    result = run("tags", "--set", f"a={value}")
    assert (agent.last().body["set"], bool(result.stderr)) == ({"a": value}, is_doubted)


def test_tags_are_trimmed(run, agent):
    agent.answer("PUT /v1/cluster/tags", {"tags": {}})
    assert (
        run("tags", "--set", "role = web", "--set", "a = 1,2", "--delete", " b, c", "--delete", '"d "').exit_code == 0
    )
    assert agent.last().body == {"set": {"role": "web", "a": "1,2"}, "delete": ["b", "c", "d "], "reset": []}


@pytest.mark.parametrize("line", ["tags --set a", "join a,b", "leave --data-dir ~nosuchuser", 'leave --data-dir "/x'])
def test_malformed_argument_is_a_usage_error(line, run, agent):
    assert (run(*line.split()).exit_code, agent.asked) == (2, [])


@pytest.mark.parametrize("line", ["members --name a{{{}}}", "license issue {} --id a --max-nodes 1 --issuer i.key"])
def test_huge_argument_is_a_usage_error(line, run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run("keys", "operator", "i.key").exit_code == 0
    for digits in (400, 5000):
        assert run(*line.format("9" * digits).split()).exit_code == 2
