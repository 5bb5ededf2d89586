"""`shoal info`, `health` and `version`."""

import json
import sqlite3
import ssl
import sys

import pytest

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, FakeAgent, Reply
from tests.support import programs


def test_info_prints_sections_with_headings(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/identity", {"peer_id": ID_1, "license_id": ""})
    config = {"AdvertiseAddrs": {"HTTP": "a:1", "Serf": "a:2"}, "LeaveOnTerm": True, "Vault": {}}
    stats = {"serf": {"members": "5"}, "raft": {"term": "0"}}
    agent.answer("GET /v1/agent/self", {"config": config, "member": {}, "stats": stats})

    lines = run("info").stdout.splitlines()

    assert [line for line in lines if not line.startswith(" ")] == ["identity", "config", "serf"]
    assert f"  peer_id     {ID_1}" in lines
    assert "  LeaveOnTerm     true" in lines
    assert "  AdvertiseAddrs  HTTP a:1, Serf a:2" in lines
    assert not any("Vault" in line for line in lines)


def test_info_json_merges_both_responses(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/identity", {"peer_id": ID_1})
    agent.answer("GET /v1/agent/self", {"config": {}, "member": {}, "stats": {}})

    assert json.loads(run("info", "--json").stdout) == {
        "identity": {"peer_id": ID_1}, "config": {}, "member": {}, "stats": {}
    }  # fmt: skip


def test_health_of_a_healthy_agent_exits_0(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/agent/health", {"client": {"ok": True, "message": "ok"}})

    result = run("health", "--type", "client")

    assert (result.exit_code, result.stdout) == (0, "client  ok\n")
    assert agent.last().params == [("type", "client")]


def test_health_of_an_unhealthy_agent_exits_1(agent: FakeAgent, run: Run) -> None:
    answer = {"client": {"ok": True, "message": "ok"}, "server": {"ok": False, "message": "not joined"}}
    agent.answer("GET /v1/agent/health", answer, 500)

    plain, as_json = run("health"), run("health", "--json")

    assert (plain.exit_code, plain.stderr) == (1, "shoal: the agent is not healthy: not joined\n")
    assert (as_json.exit_code, json.loads(as_json.stdout)) == (1, answer)


def test_health_live_checks_liveness_only(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /livez", {"status": "ok"})
    assert run("health", "--live").exit_code == 0

    agent.answer("GET /livez", {"error": {"code": "NOT_LIVE", "message": "the timer is overdue"}}, 503)
    result = run("health", "--live")
    assert (result.exit_code, "the timer is overdue" in result.stderr) == (1, True)


def test_health_500_without_json_is_reported(agent: FakeAgent, run: Run) -> None:
    agent.routes["GET /v1/agent/health"] = Reply(500, b"<html>oops", "text/html")

    result = run("health")

    assert result.exit_code == 1
    assert "not JSON" in result.stderr


def test_version_prints_shoal_and_what_it_runs_on(run: Run) -> None:
    plain, as_json = run("version"), run("version", "--json")

    shown = json.loads(as_json.stdout)
    line = "shoal {version} (Python {python}, OpenSSL {openssl}, SQLite {sqlite})\n".format_map(shown)
    assert plain.stdout == run("--version").stdout == line
    assert shown["openssl"] in ssl.OPENSSL_VERSION.split()
    assert shown["sqlite"] == sqlite3.sqlite_version
    assert shown["python"] == ".".join(map(str, sys.version_info[:3]))


@pytest.mark.slow
def test_version_and_help_import_no_trio_client_or_tables() -> None:
    program = (
        "import sys\n"
        "from shoal.cli.root import run\n"
        "try:\n"
        "    run(sys.argv[1:])\n"
        "finally:\n"
        "    heavy = {'trio', 'rich', 'http.client', 'msgspec', 'nacl', 'quart', 'asyncio'} & set(sys.modules)\n"
        "    print(sorted(heavy), file=sys.stderr)\n"
    )
    for arguments in (["version"], ["--version"], ["--help"]):
        done = programs.run(sys.executable, "-c", program, *arguments, check=True)

        assert done.stderr.strip() == "[]", arguments
