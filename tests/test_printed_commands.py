"""Commands that Shoal prints can be pasted into a shell in any directory, whatever their paths contain."""

import io
import logging
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from shoal.benchmarks.check.baseline import BadBaseline, read_baseline
from shoal.cli.root import Failure, shoal
from shoal.cli.up_screen import ClusterLines, LiveCluster
from shoal.node.process import log
from shoal.node.process.shell import quote_path
from shoal.node.storage.file_access import explain_exposure
from shoal.simulations.cli.root import simulations
from shoal.up.child import ChildAgent
from shoal.up.cluster import LocalCluster, _write_environment

AWKWARD = "it's my --dir $HOME (1)"
HARD_NAMES = [AWKWARD, "back\\slash", "tick` and `two  spaces", "wide\u3000space", "end\\", "100%\u00a0!", "魚" * 30]


def paste(command: str, cwd: Path) -> str:
    """Run a command in a shell whose environment is not activated."""
    done = subprocess.run(command, shell=True, cwd=cwd, env={"PATH": os.defpath}, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.decode()


@pytest.mark.parametrize("name", [AWKWARD, "-key"])
def test_chmod_repairs_the_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.chdir(tmp_path)
    file = Path(name)
    file.touch()
    file.chmod(0o644)
    paste(explain_exposure(file, file.stat()).split("`")[1], tmp_path)
    assert not explain_exposure(file, file.stat())


def test_new_key_file_is_one_argument(tmp_path: Path) -> None:
    output = CliRunner().invoke(shoal, ["keys", "new", str(tmp_path / AWKWARD)]).output
    assert shlex.split(output.split("`")[1])[-1] == str(tmp_path / AWKWARD)


def test_missing_baseline_is_written_where_it_was_expected(tmp_path: Path) -> None:
    with pytest.raises(BadBaseline) as raised:
        read_baseline(tmp_path / AWKWARD)
    assert shlex.split(str(raised.value).split("`")[1])[-2:] == ["--baseline", str(tmp_path / AWKWARD)]


def test_hints_of_up_run_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """With `shoal` started by a relative path, the exports and the restart command of each dead node work."""
    base = tmp_path / AWKWARD
    base.mkdir()
    (base / "shoal").write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
    (base / "shoal").chmod(0o700)
    monkeypatch.chdir(base)
    monkeypatch.setattr(sys, "argv", ["./shoal", "up"])
    children = [ChildAgent(name, base, ("--key-file", str(base / "key"))) for name in ("n1", "n2", "n3")]
    children[0].process = SimpleNamespace(poll=lambda: None)
    for child in children[1:]:
        child.process = SimpleNamespace(poll=lambda: -9)
    rows = [SimpleNamespace(responds=False, awareness=0)] * 3
    ClusterLines().show([], list(LocalCluster(SimpleNamespace(children=children), None, None)._hints(rows)))
    output = capsys.readouterr().out
    (export,) = re.findall(r"^  \. .*", output, re.MULTILINE)
    _write_environment(children[0])
    assert paste(f'{export}; echo "$SHOAL_DATA_DIR"', tmp_path) == f"{base / 'n1'}\n"
    restarts = re.findall(r"to restart it:\n((?:.*\\\n)*.*)", output)
    for child, command in zip(children[1:], restarts, strict=True):
        assert {str(child.data_dir), str(base / "key")} <= set(paste(command, tmp_path).splitlines())


@pytest.mark.long
def test_replay_runs_elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The command needs no activated environment, and is not shadowed by a user's own `simulations`."""
    monkeypatch.setenv("PATH", os.defpath)
    (tmp_path / "simulations.py").write_text("raise SystemExit(9)")
    output = CliRunner().invoke(simulations, ["run", "steady", "--nodes", "3", "--duration", "2"]).output
    (digest,) = re.findall(r"digest +\w+", output)
    assert digest in paste(output.partition("replay: ")[2], tmp_path)


def command_in(message: str) -> str:
    """Return what a user would copy: everything from the first command to the last backtick."""
    return message.partition("run `")[2].rpartition("`")[0]


@pytest.mark.parametrize("name", HARD_NAMES)
def test_command_in_an_error_survives_a_narrow_terminal(tmp_path, monkeypatch, capsys, name):
    monkeypatch.setenv("COLUMNS", "30")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    Failure(f"/{name} isn't right:\x1b run `printf %s {quote_path(f'/{name}')}`, and try again").show()
    printed = capsys.readouterr().err
    assert "\x1b" not in printed
    assert paste(printed[printed.index("`printf") + 1 : printed.rindex("`")], tmp_path) == f"/{name}"


@pytest.mark.parametrize("name", HARD_NAMES)
def test_command_in_the_log_works(tmp_path, name):
    record = logging.makeLogRecord({"msg": f"run `printf %s {quote_path(name)}`", "levelname": "INFO"})
    assert paste(command_in(log._TextFormatter().format(record)), tmp_path) == name


@pytest.mark.parametrize("name", HARD_NAMES)
def test_advice_of_init_moves_the_old_settings(tmp_path, name):
    (tmp_path / name).mkdir()
    (tmp_path / name / "shoal.toml").write_text("name = 'old'")
    paste(command_in(CliRunner().invoke(shoal, ["init", str(tmp_path / name)]).output), tmp_path)
    assert [path.name for path in (tmp_path / name).iterdir()] == ["shoal.toml.old"]


@pytest.mark.parametrize("name", ["~nobody", "'quoted'"])
def test_relative_path_means_the_same_to_the_next_command(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    output = CliRunner().invoke(shoal, ["keys", "new", f"./{name}"]).output
    again = CliRunner().invoke(shoal, ["keys", "new", shlex.split(output.split("`")[1])[-1]])
    assert "exists" in again.output


@pytest.mark.parametrize("width", [40, 61, 80])
@pytest.mark.parametrize("name", ["T", *HARD_NAMES])
def test_hints_of_up_work_on_a_small_terminal(tmp_path, monkeypatch, name, width):
    """The directory is longer than a line, as a Mac's temporary directory nearly is."""
    base = tmp_path / "zyxvpxvq6csfxvn_n0000000000000" / name
    base.mkdir(parents=True)
    (base / "shoal").write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
    (base / "shoal").chmod(0o700)
    monkeypatch.setattr(sys, "argv", [str(base / "shoal"), "up"])
    children = [ChildAgent(name, base, ("--key-file", str(base / "key"))) for name in ("n1", "n2")]
    children[0].process = SimpleNamespace(poll=lambda: None)
    children[1].process = SimpleNamespace(poll=lambda: -9)
    _write_environment(children[0])
    states = [SimpleNamespace(responds=False, awareness=0)] * 2
    hints = list(LocalCluster(SimpleNamespace(children=children), None, None)._hints(states))

    screen = LiveCluster()
    screen.console.size = (width, 40 if width < 80 else 24)
    screen.console.file = io.StringIO()
    screen.show([], hints)
    screen.close()
    output = screen.console.file.getvalue()

    assert len(output.splitlines()) <= screen.console.height
    (export,) = re.findall(r"^  \. (?:.*\\\n)*.*", output, re.MULTILINE)
    assert paste(f'{export}; echo "$SHOAL_DATA_DIR"', tmp_path) == f"{base / 'n1'}\n"
    words = paste(output.partition("to restart it:\n")[2], tmp_path).splitlines()
    assert {"agent", "n2", str(base / "n2"), str(base / "key")} <= set(words)


def test_command_of_an_isolated_python_ignores_the_home_of_another(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONHOME", str(tmp_path))
    program = "from shoal.node.process.shell import python_command; print(python_command())"
    python = subprocess.check_output([sys.executable, "-I", "-c", program], text=True).strip()
    assert subprocess.check_output(f"{python} -c 'print(1)'", shell=True, text=True) == "1\n"
