"""`shoal config check`, `shoal config show` and `shoal reload`."""

import json
import random
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from shoal.agent import run as agent_run
from shoal.node.config.config import SETTINGS, Config
from shoal.node.node import Node, NodeEnded
from shoal.node.storage.key_file import write_key_file
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent

MUTATIONS = 200
SEED = 20_261
FILES = {
    "10-node.toml": """name = "n1"
bind = "127.0.0.1:7946"
join = ["10.0.0.1:7946", "seed.example"]
log_level = "debug"
reap_after = "2h"
tags = {role = "web", rack = "b2"}
[http]
bind = "127.0.0.1:4646"
allowed_hosts = ["n1.example"]
""",
    "20-web.toml": """enable_script_checks = true
[[service]]
name = "web"
port = 80
tags = ["v1"]
meta = {team = "a"}
[[service.checks]]
http = "http://127.0.0.1/health"
interval = "10s"
[[check]]
name = "disk"
args = ["df", "/"]
interval = "1m"
""",
    "30-db.json": """{
  "service": {"name": "db", "port": 5432, "check": {"tcp": "127.0.0.1:5432", "interval": "10s"}},
  "checks": [{"name": "replica", "service_id": "db", "ttl": "30s", "status": "passing"}]
}
""",
}
"""A valid configuration with everything that files may hold."""
PIECES = ("\n", *'x0"[]{}=,é', "-1", "true", "null", "1e400", "\\ud800", "\x00", "70000")


@pytest.fixture(autouse=True)
def starts(monkeypatch: pytest.MonkeyPatch) -> list[Config]:
    """Record the configuration of each agent instead of starting it."""
    seen: list[Config] = []

    @asynccontextmanager
    async def bring_up(config: Config) -> AsyncIterator[Node]:
        seen.append(config)
        raise NodeEnded("it would run")
        yield  # type: ignore[unreachable]

    monkeypatch.setattr(agent_run, "bring_up", bring_up)
    monkeypatch.delenv("SHOAL_HTTP_ADDR", raising=False)
    return seen


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Return a directory with the valid files."""
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    return tmp_path


def _mutate(rng: random.Random, text: str) -> str:
    """Delete, duplicate, move or replace one piece of the text."""
    begin = rng.randrange(len(text))
    end = min(len(text), begin + rng.choice((1, 1, 2, 5, 20)))
    lines = text.splitlines(keepends=True)
    line = rng.randrange(len(lines))
    words = text.split(" ")
    word = rng.randrange(len(words))
    return rng.choice(
        (
            text[:begin] + text[end:],
            text[:begin] + rng.choice(PIECES) + text[end:],
            text[:begin] + rng.choice(PIECES) + text[begin:],
            "".join(lines[:line] + lines[line + 1 :]),
            "".join([*lines, lines[line]]),
            " ".join([*words[:word], rng.choice(words), *words[word + 1 :]]),
        )
    )


@pytest.mark.slow
def test_check_and_agent_report_the_same_error_and_exit_code(run: Run, starts: list[Config], directory: Path) -> None:
    rng = random.Random(SEED)
    refused = 0
    for number in range(MUTATIONS):
        name = rng.choice(list(FILES))
        (directory / name).write_text(text := _mutate(rng, FILES[name]))
        starts.clear()
        agent = run("agent", "--config-dir", str(directory))
        check = run("config", "check", "--config-dir", str(directory))
        if starts:
            assert check.exit_code == 0, (number, text)
            assert all(name in warning for warning in check.stderr.splitlines()), (number, text)
        else:
            assert (check.exit_code, check.stderr) == (agent.exit_code, agent.stderr) == (2, agent.stderr), (
                number,
                text,
            )
            assert check.stderr.count("\n") == 1
            assert name in check.stderr
            refused += 1
        (directory / name).write_text(FILES[name])
    assert MUTATIONS / 4 < refused < MUTATIONS


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["--bind", "nowhere"], "--bind: 'nowhere' is not an IP address"),
        (["--http-tls-cert", "/no/c", "--http-tls-key", "/no/k"], "http_tls_cert: /no/c cannot be read"),
        (["--license", "/no/license"], "/no/license"),
        (["--key-file", "/no/cluster.key"], "the key file /no/cluster.key does not exist"),
        (["--http", "0.0.0.0:4646"], "HTTP will not listen on 0.0.0.0:4646"),
        (["--config-dir", "/no/conf.d"], "the config directory /no/conf.d cannot be read: No such file"),
    ],
)
def test_check_validates_referenced_files(run: Run, arguments: list[str], sentence: str) -> None:
    result = run("config", "check", *arguments)
    assert result.exit_code == 2
    assert sentence in result.stderr
    assert result.stderr.count("\n") == 1


@pytest.mark.slow
def test_check_applies_the_service_quota(run: Run, directory: Path) -> None:
    (directory / "many.toml").write_text("\n".join(f"[[service]]\nname = 's{n}'" for n in range(2_049)))
    result = run("config", "check", "--config-dir", str(directory))
    assert result.exit_code == 2
    assert "the limit is 2048" in result.stderr


def test_check_prints_warnings_and_succeeds(run: Run, directory: Path) -> None:
    (directory / "40-consul.hcl").write_text('bootstrap_expect = 3\nservice { name = "cache", _owner = "me" }')
    result = run("config", "check", "--config-dir", str(directory))
    assert (result.exit_code, result.stderr.count("bootstrap_expect"), result.stderr.count("owner")) == (0, 1, 1)


def test_check_reports_an_unknown_key(run: Run, directory: Path) -> None:
    (directory / "40-consul.hcl").write_text('service { name = "cache", health_check { ttl = "1m" } }')
    result = run("config", "check", "--config-dir", str(directory))
    assert result.exit_code == 2
    assert "40-consul.hcl" in result.stderr
    assert 'unknown field "health_check"' in result.stderr


def test_check_has_no_side_effects(run: Run, starts: list[Config], directory: Path, tmp_path: Path) -> None:
    write_key_file(tmp_path / "cluster.key")
    flags = (
        "--config-dir",
        str(directory),
        "--data-dir",
        str(tmp_path / "d"),
        "--key-file",
        str(tmp_path / "cluster.key"),
    )
    result = run("config", "check", *flags)
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout == "the configuration is valid; its files define services: 2, checks: 4\n"
    assert not (tmp_path / "d").exists()
    assert starts == []


def test_show_names_the_source_of_each_setting(run: Run, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOAL_DATACENTER", "eu1")
    monkeypatch.setenv("SHOAL_CONFIG_DIR", str(directory))
    arguments = ("config", "show", "--name", "n9")
    rows = {line.split("  ")[0]: line.split() for line in run(*arguments).stdout.splitlines()[1:]}
    assert rows["name"] == ["name", "n9", "flag", "--name"]
    assert rows["datacenter"] == ["datacenter", "eu1", "variable", "SHOAL_DATACENTER"]
    assert rows["reap_after"] == ["reap_after", "2h", "file", str(directory / "10-node.toml")]
    assert rows["consul_http"] == ["consul_http", "off", "default"]
    assert rows["service db"] == ["service", "db", "db,", "port", "5432", "file", str(directory / "30-db.json")]

    shown = json.loads(run(*arguments, "--json").stdout)
    assert list(shown["settings"]) == [setting.key for setting in SETTINGS]
    assert shown["settings"]["tags"]["value"] == {"role": "web", "rack": "b2"}
    assert shown["settings"]["http"] == {
        "value": "127.0.0.1:4646", "source": "file", "name": str(directory / "10-node.toml"),
    }  # fmt: skip


def test_show_masks_secrets(run: Run, tmp_path: Path) -> None:
    """Passwords, headers, bodies, queries and arguments of checks are masked in both forms."""
    secret = "hunter2"
    checks = [
        {"name": "a", "http": f"http://u:{secret}@h/x?token={secret}", "interval": "9s", "body": secret,
         "header": {"Authorization": [f"Bearer {secret}"]}},
        {"name": "b", "args": ["psql", f"--password={secret}"], "interval": "9s"},
        {"name": "c", "script": f"curl -u {secret} h", "interval": "9s"},
    ]  # fmt: skip
    (tmp_path / "a.json").write_text(json.dumps({"checks": checks}))
    for form in ((), ("--json",)):
        result = run("config", "show", "--enable-script-checks", "--config-dir", str(tmp_path), *form)
        assert result.exit_code == 0
        assert secret not in result.stdout
        assert "http://***@h/x?***" in result.stdout


def test_reload_prints_changes_pending_restarts_and_errors(agent: FakeAgent, run: Run) -> None:
    agent.answer("POST /v1/cluster/reload", {"changes": ["tags.role: web -> api"], "restart": ["bind", "name"]})
    result = run("reload", "--http", agent.url)
    assert result.exit_code == 0
    assert result.stdout == "tags.role: web -> api\nrestart the agent to apply: bind, name\n"

    agent.answer("POST /v1/cluster/reload", {"changes": [], "restart": []})
    assert run("reload", "--http", agent.url).stdout == "nothing changed\n"

    agent.answer("POST /v1/cluster/reload", {"changes": [], "restart": [], "overridden_tags": {"role": "web"}})
    printed = run("reload", "--http", agent.url).stdout
    assert "tags.role: the configured value 'web' is overridden" in printed
    assert "`shoal tags --reset role`" in printed

    agent.answer("POST /v1/cluster/reload", {"error": "bind is wrong", "code": "CONFIGURATION_REFUSED"}, 422)
    result = run("reload", "--http", agent.url)
    assert (result.exit_code, result.stderr.count("\n")) == (1, 1)
    assert "bind is wrong" in result.stderr


@pytest.mark.parametrize("options", [(), ("--json",)])
def test_show_masks_a_malformed_url(run, tmp_path, options):
    (tmp_path / "a.toml").write_text('check = {name = "a", http = "http://me:s3cret@[::1/up?s3cret", interval = "1s"}')
    result = run("config", "show", "--config", str(tmp_path / "a.toml"), *options)
    assert (result.exit_code, "http://***@[::1/up?***" in result.stdout, "s3cret" in result.output) == (0, True, False)


def test_check_warns_about_missing_programs(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "my run.sh").touch(0o700)
    (tmp_path / "plain.sh").touch(0o600)
    (tmp_path / "a.toml").write_text("""enable_script_checks = true
        handler = [{script = "./gone-table"}]
        check = [{name = "a", args = ["./gone-check"], interval = "1s"}]""")
    fine = ["'./my run.sh' a", "sh plain.sh", "cd x && ./y", "$HOME/x", "echo a>b", "sh -c x", "A=$(b c) sh", "sh 2>a"]
    broken = ["/gone-path a", "gone-command|cat", "A=1 exec ./gone-exec", "sh gone-script", "./plain.sh"]
    flags = [f"--event-handler=user={script}" for script in (*fine, *broken)]
    result = run("config", "check", "--config", "a.toml", "--data-dir", "data", *flags)
    assert result.exit_code == 0
    assert re.findall(r"warning: .*?: '(.*?)'", result.stderr) == [
        *("/gone-path", "gone-command", "./gone-exec", "gone-script", "./plain.sh", "./gone-table", "./gone-check")
    ]


def test_check_warns_about_a_seed_file_in_utf16(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wide").write_text("10.0.0.1", encoding="utf-16")
    (tmp_path / "fine").write_text("10.0.0.1", encoding="utf-8-sig")
    seeds = [f"--join={seed}" for seed in ("file:wide", "file:fine", "file:later", "10.0.0.2")]
    result = run("config", "check", "--data-dir", "data", *seeds)
    assert (result.exit_code, result.stderr.count("warning")) == (0, 1)
    assert "wide is not valid UTF-8" in result.stderr


def test_bad_discovery_name_is_not_called_a_member_name(run) -> None:
    result = run("config", "check", "--discover", "my cluster")
    assert result.exit_code != 0
    assert "'my cluster' is not 1 to 64 letters" in result.stderr
