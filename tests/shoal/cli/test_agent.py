"""`shoal agent`: the settings that the node gets, and the exit code."""

import os
import subprocess
import sys
import tomllib
from collections.abc import Callable
from pathlib import Path

import click
import pytest

from shoal.cli.root import COMMANDS, shoal
from shoal.node.config.config import Config
from shoal.node.process import parent_death
from shoal.node.version import VERSION
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_node import is_running, wait_for_end
from tests.support import ROOT, programs


@pytest.fixture
def configs(monkeypatch: pytest.MonkeyPatch) -> list[Config]:
    """Replace the node with a function that records the loaded and reloaded configuration, and returns 3."""
    seen: list[Config] = []

    async def run_agent(config: Config, reload: Callable[[], Config]) -> int:
        seen.extend((config, reload()))
        return 3

    monkeypatch.setattr("shoal.cli.agent.run_agent", run_agent)
    monkeypatch.delenv("SHOAL_HTTP_ADDR")
    return seen


def test_agent_passes_settings_on_and_returns_the_nodes_exit_code(
    run: Run, configs: list[Config], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Flags override the environment, and the command exits with the code that the node returns."""
    monkeypatch.setenv("SHOAL_NAME", "from-environ")
    monkeypatch.setenv("SHOAL_REGION", "north")

    result = run("agent", "--name", "n7", "--bind", "127.0.0.1:0", "--http", "off", "--data-dir", str(tmp_path),
                 "--join", "a:1", "--join", "b:2", "--tag", "k=v", "--log-json")  # fmt: skip

    assert result.exit_code == 3
    config, read_again = configs
    assert read_again == config
    assert (config.name, config.region, config.http) == ("n7", "north", None)
    assert config.join == ("a:1", "b:2")
    assert dict(config.tags) == {"k": "v"}
    assert config.log_json


@pytest.mark.parametrize(
    "arguments",
    [["--bind", "nowhere"], ["--profile", "moon"], ["--nope"], ["--tag", "x"], ["--config", "/no/such.toml"]],
)
def test_agent_rejects_invalid_settings_with_exit_code_2(run: Run, configs: list[Config], arguments: list[str]) -> None:
    result = run("agent", *arguments)

    assert result.exit_code == 2
    assert result.stderr.strip()
    assert "Traceback" not in result.stderr
    assert configs == []


def test_agent_rejects_an_unknown_variable_and_suggests_the_nearest(
    run: Run, configs: list[Config], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SHOAL_NAMEE", "x")

    result = run("agent")

    assert result.exit_code == 2
    assert "SHOAL_NAME" in result.stderr
    assert configs == []


@pytest.mark.slow
def test_agent_without_http_imports_no_client_or_tables() -> None:
    program = (
        "import sys, types\n"
        "fake = types.ModuleType('shoal.agent')\n"
        "async def run_agent(config, reload): return 0\n"
        "fake.run_agent = run_agent\n"
        "sys.modules['shoal.agent'] = fake\n"
        "from shoal.cli.root import run\n"
        "try:\n"
        "    run(['agent', '--http', 'off', '--bind', '127.0.0.1:0'])\n"
        "finally:\n"
        "    unwanted = {'rich', 'http.client', 'quart', 'hypercorn', 'asyncio', 'urllib.request'}\n"
        "    print(sorted(unwanted & set(sys.modules)))\n"
    )
    environ = {name: value for name, value in os.environ.items() if not name.startswith("SHOAL_")}

    done = programs.run(sys.executable, "-c", program, check=True, env=environ)

    assert done.stdout.strip() == "[]"


@pytest.mark.slow
def test_process_exits_if_its_parent_is_already_gone() -> None:
    program = "from shoal.node.process import parent_death; parent_death.die_with_parent(); print('alive')"
    environ = os.environ | {parent_death.VARIABLE: "1" if os.getpid() != 1 else "2"}

    done = programs.run(sys.executable, "-c", program, env=environ)

    assert (done.returncode, done.stdout) == (1, "")


@pytest.mark.slow
def test_process_exits_when_its_parent_is_killed() -> None:
    child = (
        "from shoal.node.process import parent_death; import time\n"
        "parent_death.die_with_parent(); print('held', flush=True); time.sleep(300)"
    )
    parent = (
        "import os, subprocess, sys, time\n"
        f"environ = os.environ | {{{parent_death.VARIABLE!r}: str(os.getpid())}}\n"
        f"process = subprocess.Popen([sys.executable, '-c', {child!r}], env=environ, stdout=subprocess.PIPE)\n"
        "process.stdout.readline()\n"
        "print(process.pid, flush=True)\n"
        "time.sleep(300)\n"
    )
    with programs.running([sys.executable, "-c", parent], stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        pid = int(process.stdout.readline())
        assert is_running(pid)
        process.kill()
        process.wait()
        process.stdout.read()

    wait_for_end(pid)


def test_process_outlives_its_parent_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    environ = {"OTHER": "1"}
    monkeypatch.setattr(os, "_exit", pytest.fail)

    parent_death.die_with_parent(environ)

    assert environ == {"OTHER": "1"}


def test_command_table_matches_the_commands_and_their_help() -> None:
    for name in COMMANDS:
        command = shoal.get_command(click.Context(shoal), name)
        assert command is not None
        assert command.name == name
        assert command.help


def test_version_matches_the_package() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]

    assert project.get("version", VERSION) == VERSION
