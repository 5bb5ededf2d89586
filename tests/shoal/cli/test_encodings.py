"""Commands print any text under a locale that is not UTF-8."""

import io
import json
import sys

import pytest

from shoal.cli import root
from tests.shoal.cli.fake_agent import ID_1, ID_2, listing, member
from tests.shoal.cli.responses import service, services_response

TEXT = "é✓🐟"


@pytest.fixture
def run_in_latin_1(agent, monkeypatch):
    """Return a function that runs a command line, and returns the bytes that it prints."""
    members = listing(member(ID_1, "n1", is_local=True, tags={"a": TEXT}), member(ID_2, "n2", tags={"a": "plain"}))
    agent.answer("GET /v1/cluster/members", members)
    agent.answer("GET /v1/cluster/services", services_response(service("web", 1, 0, 0, TEXT)))
    monkeypatch.setenv("SHOAL_HTTP_ADDR", agent.url)

    def run(*words, is_terminal=False):
        stdout = io.TextIOWrapper(io.BytesIO(), "latin-1", write_through=True)
        stdout.isatty = lambda: is_terminal
        with monkeypatch.context() as patch, pytest.raises(SystemExit) as exited:
            patch.setattr(sys, "stdout", stdout)
            root.run(words)
        assert exited.value.code == 0
        return stdout.buffer.getvalue()

    return run


@pytest.mark.parametrize("is_terminal", [False, True], ids=["pipe", "terminal"])
@pytest.mark.parametrize("command", ["members", "services"])
def test_character_that_the_locale_lacks_is_escaped(run_in_latin_1, command, is_terminal):
    printed = run_in_latin_1(command, is_terminal=is_terminal).decode("latin-1")
    assert r"é\u2713\U0001f41f" in printed


@pytest.mark.parametrize("encoding", ["latin-1", "utf-8"])
def test_json_keeps_its_values_for_any_reader(run_in_latin_1, encoding):
    printed = run_in_latin_1("members", "--json").decode(encoding)
    assert json.dumps(TEXT) in json.dumps(json.loads(printed))


def test_columns_stay_aligned(run_in_latin_1, agent):
    services = [service(TEXT, 7), service("web", 7)]
    agent.answer("GET /v1/cluster/services", services_response(*services))
    _, first, second = run_in_latin_1("services").splitlines()
    assert first.rindex(b" 7") == second.rindex(b" 7")


def test_members_has_the_same_fields_in_every_line_of_a_pipe(run_in_latin_1, agent):
    members = member(ID_1, "n1", is_local=True, tags={"a": "b"}), member(ID_2, "n2", rtt_s=0.002, tags={"a": "b"})
    agent.answer("GET /v1/cluster/members", listing(*members))
    assert [len(line.split()) for line in run_in_latin_1("members").splitlines()] == [6, 6, 6]
    assert b"n1 *" in run_in_latin_1("members", is_terminal=True)
