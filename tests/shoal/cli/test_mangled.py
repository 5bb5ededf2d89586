"""Damaged files and invalid addresses cause a one-line error and the right exit code, and change nothing."""

import errno
import os
import shutil
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from shoal.agent import run as agent_run
from shoal.cli.root import shoal
from shoal.node.storage.key_file import write_key_file, write_signing_key
from shoal.protocol.license.license import issue_license
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, ID_2, FakeAgent
from tests.support import programs
from tests.support.certificate import make_certificate

NOW_MS = 1_700_000_000_000

Mangle = Callable[[Path], object]


def _replace(make: Callable[[bytes], bytes]) -> Mangle:
    return lambda path: path.write_bytes(make(path.read_bytes()))


def _put(make: Callable[[Path], object]) -> Mangle:
    def mangle(path: Path) -> None:
        path.unlink()
        make(path)

    return mangle


def _other(name: str) -> str:
    """Return a valid file of another kind than the expected one."""
    return "license" if name != "license" else "key-file"


MANGLED: dict[str, Mangle] = {
    "missing": _put(lambda path: None),
    "empty": _replace(lambda _: b""),
    "binary": _replace(lambda _: bytes(range(256))),
    "truncated": _replace(lambda held: held[: len(held) // 2]),
    "a letter": _replace(lambda _: b"%PDF-1.7 this is a letter\n" * 9),
    "of another kind": lambda path: path.write_bytes((path.parent / _other(path.name)).read_bytes()),
    "in UTF-16": _replace(lambda held: held.decode("latin-1").encode("utf-16")),
    "large": _replace(lambda held: held + b"\n" * 5_000_000),
    "a directory": _put(lambda path: path.mkdir()),
    "a pipe": _put(os.mkfifo),
    "a loop": _put(lambda path: path.symlink_to(path)),
}
AS_SAVED: dict[str, Mangle] = {
    "with CRLF": _replace(lambda held: held.replace(b"\n", b"\r\n")),
    "with a mark": _replace(lambda held: b"\xef\xbb\xbf" + held),
}
"""What an editor may change in a text without changing its meaning."""


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[bytes, bytes]:
    """Return a certificate and its key, created once."""
    certificate, key = make_certificate(tmp_path_factory.mktemp("tls"))
    return certificate.read_bytes(), key.read_bytes()


@pytest.fixture
def files(tmp_path: Path, certificate: tuple[bytes, bytes]) -> Path:
    """Create one valid file for each setting and option, named after it."""
    folder = tmp_path / "files"
    folder.mkdir()
    write_key_file(folder / "key-file")
    issuer = write_signing_key(folder / "issuer")
    license = issue_license(issuer, license_id="a", max_nodes=5, issued_at_ms=NOW_MS, expires_at_ms=None)
    (folder / "license").write_text(license.text + "\n")
    (folder / "config").write_text('profile = "local"\nregion = "eu"\n')
    (folder / "token").write_text("a" * 64 + "\n")
    (folder / "token").chmod(0o600)
    (folder / "http-tls-cert").write_bytes(certificate[0])
    (folder / "http-tls-client-ca").write_bytes(certificate[0])
    (folder / "http-tls-key").write_bytes(certificate[1])
    (folder / "http-tls-key").chmod(0o600)
    return folder


def tree(folder: Path) -> dict[str, object]:
    """Return the contents of a directory, opening only regular files."""
    return {
        str(path.relative_to(folder)): (path.lstat().st_mode, path.read_bytes() if path.is_file() else None)
        for path in folder.rglob("*")
    }


@pytest.fixture
def start(tmp_path: Path, files: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Run `shoal agent` with all files valid but those passed; a node that starts ends at once with code 0."""

    async def end(self: object) -> None:
        """End at once, without the agent's tasks."""

    monkeypatch.setattr(agent_run._Agent, "run", end)

    def run_agent(*arguments: str) -> Result:
        given = [
            part
            for name in ("config", "key-file", "license", "http-tls-cert", "http-tls-key", "http-tls-client-ca")
            for part in (f"--{name}", str(files / name))
        ]
        fixed = ["agent", "--name", "n1", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log-level", "error"]
        return CliRunner().invoke(
            shoal,
            [*fixed, "--data-dir", str(tmp_path / "data"), *given, *arguments],
            catch_exceptions=False,
            prog_name="shoal",
        )

    return run_agent


def check_sentence(result: Result, code: int) -> str:
    """Check that a failure prints one line, and return it."""
    assert result.exit_code == code, result.output
    assert result.stdout == ""
    (line,) = result.stderr.splitlines()
    assert line.isprintable()
    assert "Traceback" not in line
    assert "Errno" not in line
    return line


# --- files of the agent -----------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("how", MANGLED)
@pytest.mark.parametrize(
    ("setting", "code"),
    [
        ("config", 2),
        ("http-tls-cert", 2),
        ("http-tls-key", 2),
        ("http-tls-client-ca", 2),
        ("key-file", 1),
        ("license", 1),
    ],
)
def test_agent_rejects_a_damaged_file_before_creating_its_data_directory(
    start: Run, files: Path, tmp_path: Path, setting: str, code: int, how: str
) -> None:
    MANGLED[how](files / setting)
    before = tree(tmp_path)
    result = start()
    if setting == "config" and how in ("empty", "truncated"):
        return  # a shorter list of settings is valid
    assert str(files / setting) in check_sentence(result, code)
    assert tree(tmp_path) == before


@pytest.mark.parametrize("how", [*AS_SAVED, "well"])
@pytest.mark.parametrize("setting", ["config", "key-file", "license"])
def test_agent_accepts_crlf_and_a_byte_order_mark(start: Run, files: Path, setting: str, how: str) -> None:
    if how in AS_SAVED:
        AS_SAVED[how](files / setting)
    result = start()
    assert (result.exit_code, result.output) == (0, "")


@pytest.mark.parametrize("setting", ["key-file", "http-tls-key"])
def test_agent_rejects_an_exposed_secret_and_suggests_a_working_fix(
    start: Run, files: Path, tmp_path: Path, setting: str
) -> None:
    (files / setting).chmod(0o644)
    assert f"is accessible to other users: run `chmod 600 {files / setting}`" in check_sentence(
        start(), 1 if "key-f" in setting else 2
    )
    assert not (tmp_path / "data").exists()
    (files / setting).chmod(0o600)
    assert start().exit_code == 0


def test_missing_key_file_error_suggests_keys_new(start: Run, files: Path) -> None:
    (files / "key-file").unlink()
    assert f"`shoal keys new {files / 'key-file'}`" in check_sentence(start(), 1)


def test_agent_rejects_a_mismatched_or_encrypted_tls_key(
    start: Run, files: Path, certificate: tuple[bytes, bytes]
) -> None:
    key = files / "http-tls-key"
    made = ["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(key)]
    programs.run(*made, check=True)
    assert "the key does not belong to the certificate" in check_sentence(start(), 2)
    locked = ["openssl", "ec", "-in", str(key), "-aes128", "-passout", "pass:xyzzy", "-out", str(key)]
    programs.run(*locked, check=True)
    key.chmod(0o600)
    assert "has a passphrase: use an unencrypted key" in check_sentence(start(), 2)


@pytest.mark.slow
@pytest.mark.parametrize("how", [how for how in MANGLED if how != "missing"])
@pytest.mark.parametrize("name", ["identity.key", "admin.token", "state.db"])
def test_agent_rejects_a_damaged_file_in_its_data_directory(
    start: Run, files: Path, tmp_path: Path, name: str, how: str
) -> None:
    """The file is kept, because a new identity would make this a different member."""
    assert start().exit_code == 0
    data = tmp_path / "data"
    (data / "license").write_bytes((files / "license").read_bytes())
    if (name, how) in {("state.db", "empty"), ("state.db", "large"), ("admin.token", "truncated")}:
        return  # valid even if cut: a new or padded database, a token
    MANGLED[how](data / name)
    before = tree(data)
    assert str(data / name) in check_sentence(start(), 1)
    assert tree(data)[name] == before[name]
    assert tree(data)["identity.key"] == before["identity.key"]


@pytest.mark.parametrize(
    "make", [Path.touch, os.mkfifo, lambda path: path.symlink_to(path)], ids=["file", "pipe", "loop"]
)
def test_agent_rejects_an_invalid_data_directory(start: Run, tmp_path: Path, make: Callable[[Path], object]) -> None:
    path = tmp_path / "none"
    make(path)
    for given in (path, path / "data"):
        assert str(given) in check_sentence(start("--data-dir", str(given)), 1)


@pytest.mark.parametrize(
    ("name", "code"), [("config", 2), ("http-tls-cert", 2), ("http-tls-key", 2), ("key-file", 1), ("license", 1),
                       ("data/identity.key", 1), ("data/admin.token", 1)],
)  # fmt: skip
def test_agent_rejects_an_unreadable_file(
    start: Run, files: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, code: int
) -> None:
    """The agent runs as an unprivileged user, because root can read any file."""
    assert start().exit_code == 0
    path, really_open = (tmp_path if "/" in name else files) / name, os.open

    def refuse(opened: os.PathLike[str] | str, *more: Any, **named: Any) -> int:
        if Path(opened) == path:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return really_open(opened, *more, **named)

    monkeypatch.setattr(os, "open", refuse)
    assert f"{path} cannot be read: Permission denied" in check_sentence(start(), code)


# --- files of commands ------------------------------------------------------------------------------

CERTIFIED = "members --http https://127.0.0.1:1 --client-cert {files}/http-tls-cert --client-key {files}/http-tls-key"
COMMANDS = {
    "license issue {out} --id a --max-nodes 5 --issuer {files}/issuer": "issuer",
    "license show {files}/license": "license",
    "license verify {files}/license": "license",
    "license apply {files}/license": "license",
    f"peers delete {ID_2} --keep-key --operator-key {{files}}/issuer": "issuer",
    f"peers revoke {ID_2} --operator-key {{files}}/issuer": "issuer",
    "members --data-dir {files}/dir": "dir/admin.token",
    "members --token-file {files}/token": "token",
    "members --http https://127.0.0.1:1 --ca-file {files}/http-tls-cert": "http-tls-cert",
    f"{CERTIFIED}": "http-tls-cert",
    f"{CERTIFIED} ": "http-tls-key",
}


@pytest.mark.slow
@pytest.mark.parametrize("how", MANGLED)
@pytest.mark.parametrize("line", COMMANDS)
def test_command_rejects_a_damaged_file(
    run: Run, agent: FakeAgent, files: Path, tmp_path: Path, line: str, how: str
) -> None:
    (files / "dir").mkdir(mode=0o700)
    shutil.copy(files / "token", files / "dir" / "admin.token")
    (files / "dir" / "license").write_bytes((files / "license").read_bytes())
    agent.answer("GET /v1/cluster/identity", {"cluster_id": ID_1})
    agent.answer("GET /v1/cluster/revocations", {"revocations": []})
    agent.answer("GET /v1/cluster/members", {"members": []})
    path = files / COMMANDS[line]
    MANGLED[how](path)
    if Path(COMMANDS[line]).name in ("admin.token", "token") and how in ("truncated", "a letter"):
        return  # a shorter one is a valid token, and so is text: the agent refuses it
    before = tree(tmp_path)
    arguments = line.format(files=files, out=tmp_path / "out").split()
    sentence = check_sentence(run(*arguments), 1)
    assert str(path) in sentence
    assert tree(tmp_path) == before
    assert all(asked.method == "GET" for asked in agent.asked)


# --- addresses --------------------------------------------------------------------------------------

NO_ADDRESS = (
    "127.0.0.1:99999", "127.0.0.1:-1", "127.0.0.1:http", "127.0.0.1:", "[::1", "::1]:1", "[::1]1", "[]:1", ":1",
    "127.0.0.1:1:2:x", "http://127.0.0.1:1", "a b:1", "\u202e:1", "x\x1b[2J:1", "127.0.0.1:\u0661", "/etc/passwd",
    "@", " ",
)  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("text", NO_ADDRESS)
@pytest.mark.parametrize("flag", ["--bind", "--advertise", "--http", "--consul-http", "--join"])
def test_agent_rejects_an_invalid_address(start: Run, tmp_path: Path, flag: str, text: str) -> None:
    if text == "127.0.0.1:":
        return  # the usual port
    assert flag in check_sentence(start(flag, text), 2)
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize("text", NO_ADDRESS)
@pytest.mark.parametrize("arguments", ["join", "peers add", "members --http"])
def test_command_rejects_an_invalid_address(
    run: Run, agent: FakeAgent, arguments: str, text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if arguments == "members --http":  # some of the addresses are valid URLs, whose ports are not this test's
        monkeypatch.setattr(socket, "getaddrinfo", Mock(side_effect=ConnectionRefusedError()))
    result = run(*arguments.split(), text)
    if text == "127.0.0.1:" and arguments != "peers add":
        return  # the usual port
    assert result.exit_code in (1, 2)
    assert "Traceback" not in result.output
    assert all(line.isprintable() for line in result.stderr.splitlines())
    assert agent.asked == []


@pytest.mark.parametrize(
    "arguments",
    [
        "explain \udce4",
        "services \udce4",
        "keys use \udce4",
        "tags --set x=\udce4",
        "token create --name \udce4 --scope admin",
    ],
)
def test_argument_that_is_not_utf_8_is_rejected(run: Run, arguments: str) -> None:
    result = run(*arguments.split())
    assert result.exit_code == 1
    assert result.stderr == (r"shoal: '\udce4' is not valid UTF-8: check your terminal's encoding" + "\n")


def test_invalid_token_error_shows_only_the_offending_character(run: Run) -> None:
    result = run("members", "--token", "secret\u20ac")
    assert (result.exit_code, result.stderr) == (1, "shoal: invalid character '\u20ac' in token\n")
