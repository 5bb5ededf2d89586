"""Agents that are absent, slow, broken, or another server: what each command prints."""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.client import exchange
from shoal.client.error import ClientError
from shoal.client.token_file import find_token_file, read_token
from shoal.node.storage.lock import DirectoryLock
from shoal.simulations.processes.port_block import free_address
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent, Reply

SPEAKING = [
    ["members"], ["join", "x:1"], ["leave"], ["force-leave", "n3"], ["tags"], ["tags", "--set", "a=b"], ["info"],
    ["health"], ["explain", "n3"], ["monitor"], ["keys", "list"], ["keys", "add"], ["keys", "use", "1"],
    ["keys", "retire", "1"],
]  # fmt: skip
ALL = [*SPEAKING, ["agent"], ["up"], ["keys"], ["keys", "new"], ["version"]]


def one_sentence(stderr: str) -> bool:
    """Return whether stderr is a single line that begins with "shoal: "."""
    return stderr.startswith("shoal: ") and stderr.count("\n") == 1


@pytest.fixture
def silent_server() -> Iterator[str]:
    """Listen on a port and never respond."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"


@pytest.mark.parametrize("arguments", SPEAKING, ids=" ".join)
def test_connection_refused_error_has_the_address_and_a_hint(run: Run, arguments: list[str]) -> None:
    address = free_address()
    result = run(*arguments, "--http", address)

    assert result.exit_code == 1
    assert one_sentence(result.stderr)
    assert address in result.stderr
    assert "`shoal agent`" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("arguments", SPEAKING, ids=" ".join)
@pytest.mark.parametrize("body", [b"\x00\xff<html>", b"", b"[1, 2", b"[]", b"3", b'{"members": 4}'])
def test_garbage_with_status_404_is_reported(agent: FakeAgent, run: Run, arguments: list[str], body: bytes) -> None:
    for asked in ("GET", "POST", "PUT"):
        for path in ("/v1/agent/join", "/v1/cluster/members"):
            agent.routes[f"{asked} {path}"] = Reply(404, body)

    result = run(*arguments)

    assert result.exit_code == 1
    assert one_sentence(result.stderr)
    assert result.stdout == ""


READING = {
    "members": "/v1/cluster/members", "tags": "/v1/cluster/members", "info": "/v1/cluster/identity",
    "health": "/v1/agent/health", "explain n3": "/v1/cluster/explain/n3", "keys list": "/v1/cluster/keys",
}  # fmt: skip


@pytest.mark.parametrize("arguments", READING)
@pytest.mark.parametrize("body", [b"\x00\xff<html>", b"", b"[1, 2", b"[3]", b"3", b'{"members": 4, "keys": 4}'])
def test_garbage_with_status_200_is_reported(agent: FakeAgent, run: Run, arguments: str, body: bytes) -> None:
    agent.routes[f"GET {READING[arguments]}"] = Reply(200, body)

    result = run(*arguments.split())

    assert result.exit_code == 1
    assert one_sentence(result.stderr)
    assert result.stdout == ""


@pytest.mark.parametrize("arguments", SPEAKING, ids=" ".join)
def test_unresponsive_server_times_out(
    run: Run, silent_server: str, monkeypatch: pytest.MonkeyPatch, arguments: list[str]
) -> None:
    for name in ("REQUEST_TIMEOUT_S", "WRITE_TIMEOUT_S", "EVENTS_SILENCE_MAX_S"):
        monkeypatch.setattr(exchange, name, 0.05)
    monkeypatch.setattr("shoal.cli.membership.JOIN_TIMEOUT_S", 0.05)
    monkeypatch.setattr("shoal.client.http.KEY_CHANGE_TIMEOUT_S", 0.05)

    result = run(*arguments, "--http", silent_server)

    assert result.exit_code == 1
    assert "did not respond within 0.05 s" in result.stderr
    assert one_sentence(result.stderr)


def test_help_lists_every_command(run: Run) -> None:
    text = run("--help").stdout

    assert all(f"\n  {arguments[0]} " in text for arguments in ALL)
    assert "_SHOAL_COMPLETE" in text


@pytest.mark.parametrize(
    ("arguments", "hint"), [("membres", "'members'"), ("keys lsit", "'list'"), ("pu", "'up'"), ("ps", "")]
)
def test_unknown_command_suggests_the_nearest(run: Run, arguments: str, hint: str) -> None:
    result = run(*arguments.split())

    assert result.exit_code == 2
    assert result.stderr.endswith(f"; did you mean {hint}?\n" if hint else f"unknown command {arguments!r}\n")


@pytest.mark.parametrize(("option", "hint"), [("--joni", "Did you mean '--join'?"), ("--nodes", ""), ("--port", "")])
def test_unknown_option_suggests_only_close_matches(run: Run, option: str, hint: str) -> None:
    result = run("agent", option, "x")

    assert result.exit_code == 2
    assert "No such option" in result.stderr
    assert hint in result.stderr
    assert ("Did you mean" in result.stderr) is bool(hint)


@pytest.mark.parametrize(
    "url", ["ftp://x", "http://", "http://h:port", "http://h:1/path", "http://[::1", "h:99999", ""]
)
def test_invalid_url_is_a_usage_error(run: Run, url: str) -> None:
    result = run("members", "--http", url)

    assert result.exit_code == 2
    assert "use http://host:port" in result.stderr


@pytest.fixture
def locked(tmp_path: Path) -> Iterator[None]:
    """Make `tmp_path` the data directory of the fake agent, which runs in this process."""
    lock = DirectoryLock.acquire(tmp_path)
    yield
    lock.release()


@pytest.mark.usefixtures("locked")
def test_token_is_found_in_the_data_directory(agent: FakeAgent, run: Run, tmp_path: Path) -> None:
    (tmp_path / "admin.token").write_text("found\n")
    (tmp_path / "admin.token").chmod(0o600)
    agent.answer("GET /v1/cluster/keys", {"keys": []})

    run("keys", "list", "--data-dir", str(tmp_path))
    found = agent.last().headers["Authorization"]
    run("keys", "list", "--data-dir", str(tmp_path), "--token", "given")

    assert (found, agent.last().headers["Authorization"]) == ("Bearer found", "Bearer given")


@pytest.mark.parametrize(
    ("options", "variables", "sent"),
    [
        ("--token-file {file}", "", "of-file"),
        ("", "SHOAL_TOKEN_FILE", "of-file"),
        ("--token typed", "SHOAL_TOKEN_FILE", "typed"),
        ("--token-file {file}", "SHOAL_TOKEN", "of-file"),
        ("", "SHOAL_TOKEN SHOAL_TOKEN_FILE", "of-variable"),
        ("--data-dir /nowhere --token-file {file}", "", "of-file"),
    ],
)
def test_token_precedence(
    agent: FakeAgent, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch,
    options: str, variables: str, sent: str,
) -> None:  # fmt: skip
    """Flags override variables, a token overrides a token file, and both override the data directory."""
    file = tmp_path / "token"
    file.write_text("of-file\n")
    file.chmod(0o600)
    for variable in variables.split():
        monkeypatch.setenv(variable, str(file) if variable.endswith("FILE") else "of-variable")
    agent.answer("GET /v1/cluster/keys", {"keys": []})

    run("keys", "list", *options.format(file=file).split())

    assert agent.last().headers["Authorization"] == f"Bearer {sent}"


def test_token_with_token_file_is_a_usage_error(agent: FakeAgent, run: Run) -> None:
    result = run("keys", "list", "--token", "a", "--token-file", "b")

    assert (result.exit_code, agent.asked) == (2, [])
    assert "pass either --token or --token-file, not both" in result.stderr


def test_explicit_data_directory_requires_a_token(run: Run, agent: FakeAgent, tmp_path: Path) -> None:
    result = run("keys", "list", "--data-dir", str(tmp_path))

    assert result.exit_code == 1
    hint = "pass the data directory of a local agent, or use --token"
    assert f"{tmp_path}/admin.token does not exist: {hint}" in result.stderr
    assert agent.asked == []


def test_data_directory_from_the_environment_needs_no_token(
    run: Run, agent: FakeAgent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Container images set SHOAL_DATA_DIR, and `health` must work after the admin token is revoked."""
    agent.answer("GET /livez", "ok")

    monkeypatch.setenv("SHOAL_DATA_DIR", str(tmp_path))
    result = run("health", "--live")

    assert (result.exit_code, result.stderr) == (0, "")
    assert "Authorization" not in agent.last().headers


def test_default_token_is_sent_only_to_loopback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.client.token_file.default_data_dir", lambda: tmp_path)

    for host in ("127.0.0.1", "[::1]", "localhost"):
        assert find_token_file(f"http://{host}:4646", None) == tmp_path / "admin.token"
    for host in ("192.0.2.1", "example.test"):
        assert find_token_file(f"http://{host}:4646", None) is None


def test_token_is_found_in_the_private_subdirectory_of_a_shared_directory(tmp_path: Path) -> None:
    (tmp_path / "shoal").mkdir()
    (tmp_path / "shoal" / "admin.token").write_text("x")

    assert find_token_file("http://127.0.0.1:4646", tmp_path) == tmp_path / "shoal" / "admin.token"


@pytest.mark.parametrize("content", [b"x" * 5000, b"\xff\xfe", b"a\nb", b""])
def test_invalid_token_file_is_never_sent(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "admin.token"
    path.write_bytes(content)
    path.chmod(0o600)

    with pytest.raises(ClientError, match="does not contain a token"):
        read_token(path, is_named=False)


@pytest.mark.parametrize(
    ("status", "reason", "given", "sentence"),
    [
        (401, "this route needs a token: send `Authorization: Bearer TOKEN`", "",
         "requires a token: pass --token, set SHOAL_TOKEN, or pass --data-dir DIR if it is local"),
        (401, "this token is not known here, or has expired", "file",
         "does not recognize the token in {path}: it may be expired, revoked or from another agent; "
         "pass a valid one with --token or --data-dir"),
        (401, "this token is not known here, or has expired", "flag",
         "does not recognize the token given with --token: "),
        (403, "ACL token not found", "variable", "does not recognize the token in SHOAL_TOKEN: "),
        (403, "this token does not have the peers.read scope", "file",
         "the token in {path} does not have the peers.read scope"),
        (403, "this token does not have the admin scope", "flag", "--token does not have the admin scope"),
        (403, "Permission denied", "flag", "the token given with --token does not have the required scope"),
        (403, "the Host 'n1.example' is neither an IP address, localhost nor a name that the agent allows", "flag",
         "responded: the Host 'n1.example' is neither"),
    ],
)  # fmt: skip
@pytest.mark.usefixtures("locked")
def test_rejected_token_error_names_its_source(
    agent: FakeAgent, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch,
    status: int, reason: str, given: str, sentence: str,
) -> None:  # fmt: skip
    path = tmp_path / "admin.token"
    agent.answer("GET /v1/cluster/keys", {"error": reason, "code": "X"}, status)
    if given == "file":
        path.write_text("found")
        path.chmod(0o600)
        monkeypatch.setattr("shoal.client.token_file.default_data_dir", lambda: tmp_path)
    if given == "variable":
        monkeypatch.setenv("SHOAL_TOKEN", "x")

    result = run("keys", "list", *(["--token", "x"] if given == "flag" else []))

    assert result.exit_code == 1
    assert one_sentence(result.stderr)
    assert sentence.format(path=path) in result.stderr
    assert "Authorization" not in result.stderr


@pytest.mark.end_to_end
@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs a device that is always full")  # noqa: PTH110
@pytest.mark.parametrize("words", ["version", "--help", "version 2>&1"])
def test_output_to_a_full_disk_fails_with_one_line(words):
    command = f'"$0" -m shoal >/dev/full {words}'
    done = subprocess.run(["sh", "-c", command, sys.executable], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr == ("" if "2>" in words else "shoal: write error: No space left on device\n")
