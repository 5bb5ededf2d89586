"""`shoal license`: issuing, showing, verifying and applying licenses."""

import json
from itertools import count
from pathlib import Path

import pytest

from shoal.protocol.license.license import License, issue_license, open_license
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent, Reply

ISSUER = SigningKey.generate(lambda size: b"\1" * size)
SHOWN = {
    "license_id": "acme", "identity": "acme@0011223344556677", "issuer": format_public_key(ISSUER.public_key),
    "max_nodes": 5, "issued_at": "2026-01-01T00:00:00.000Z", "expires_at": "2027-01-01T00:00:00.000Z",
    "seats_taken": 7, "warnings": ["license acme expires in 12 days, on 2027-01-01"],
}  # fmt: skip
DAY_MS = 86_400_000


def make_license(expires_at_ms: int | None = None) -> License:
    """Return a license for five nodes, issued in 2026."""
    return issue_license(
        ISSUER, license_id="acme", max_nodes=5, issued_at_ms=1_767_225_600_000, expires_at_ms=expires_at_ms
    )


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Return the path of a license."""
    path = tmp_path / "acme.license"
    path.write_text(make_license().text)
    return path


@pytest.fixture
def key_file(tmp_path: Path) -> Path:
    """Return the path of its issuer's signing key."""
    path = tmp_path / "issuer.key"
    path.write_text(ISSUER.encode_file())
    path.chmod(0o600)
    return path


# --- issue ------------------------------------------------------------------------------------------


def test_license_issue_with_a_new_issuer(run: Run, agent: FakeAgent, tmp_path: Path) -> None:
    """`license issue --new-issuer` writes a license and a key of mode 0600, and prints the public key."""
    file, key_file = tmp_path / "a.license", tmp_path / "i.key"

    result = run("license", "issue", str(file), "--id", "acme", "--max-nodes", "5", "--new-issuer", str(key_file))

    assert result.exit_code == 0, result.output
    assert key_file.stat().st_mode & 0o777 == 0o600
    key = SigningKey.parse_file(key_file.read_text())
    made = open_license(file.read_text(), (key.public_key,))
    assert (made.license_id, made.max_nodes, made.expires_at_ms) == ("acme", 5, None)
    assert format_public_key(key.public_key) in result.stdout
    assert key.seed.hex() not in result.output
    assert agent.asked == []


@pytest.mark.parametrize(
    ("expires", "expires_at_ms"),
    [("2127-01-01", 4_954_435_200_000), ("2127-01-01T00:00:00.5Z", 4_954_435_200_500), ("365d", None)],
)
def test_license_issue_with_an_existing_issuer(
    run: Run, tmp_path: Path, key_file: Path, expires: str, expires_at_ms: int | None
) -> None:
    """--expires accepts a day, a time in UTC, or a duration; --json prints the license."""
    file = tmp_path / "a.license"
    arguments = ["--id", "acme", "--max-nodes", "1", "--expires", expires, "--issuer", str(key_file), "--json"]

    result = run("license", "issue", str(file), *arguments)

    made = open_license(file.read_text(), (ISSUER.public_key,))
    assert made.expires_at_ms == (expires_at_ms or made.issued_at_ms + 365 * DAY_MS)
    shown = json.loads(result.stdout)
    assert (shown["file"], shown["identity"]) == (str(file), made.identity)
    assert (shown["issuer"], shown["max_nodes"]) == (format_public_key(ISSUER.public_key), 1)


def test_reissued_license_is_a_renewal(
    run: Run, tmp_path: Path, key_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    issued = []
    clock = count(1_790_000_000, 0.002)
    monkeypatch.setattr("time.time", lambda: next(clock))
    for name in ("a", "b"):
        run("license", "issue", str(tmp_path / name), "--id", "x", "--max-nodes", "1", "--issuer", str(key_file))
        issued.append(open_license((tmp_path / name).read_text(), ()))
    assert issued[0].identity == issued[1].identity
    assert issued[0].issued_at_ms < issued[1].issued_at_ms


def test_license_issue_overwrites_nothing(run: Run, tmp_path: Path, file: Path, key_file: Path) -> None:
    held = key_file.read_text()
    arguments = ("--id", "x", "--max-nodes", "1", "--new-issuer")
    for path, key in ((file, tmp_path / "new.key"), (tmp_path / "new.license", key_file)):
        result = run("license", "issue", str(path), *arguments, str(key))
        assert result.exit_code == 1
        assert "will not be overwritten" in result.stderr
    result = run("license", "issue", str(tmp_path / "none" / "x"), *arguments, str(tmp_path / "new.key"))
    assert f"cannot be written: the directory {tmp_path / 'none'} does not exist" in result.stderr
    result = run("license", "issue", str(tmp_path / "same"), *arguments, str(tmp_path / "same"))
    assert "the same file" in result.stderr
    assert sorted(path.name for path in tmp_path.iterdir()) == ["acme.license", "issuer.key"]
    assert (file.read_text(), key_file.read_text()) == (make_license().text, held)


@pytest.mark.parametrize(
    ("arguments", "code", "sentence"),
    [
        (["--id", "a b"], 1, "invalid license_id 'a b'"),
        (["--max-nodes", "0"], 1, "invalid max_nodes 0"),
        (["--max-nodes", "many"], 2, "not a valid integer"),
        (["--expires", "2020-01-01"], 1, "is not after"),
        (["--expires", "2027-02-30"], 2, "not a valid date"),
        (["--expires", "soon"], 2, "'soon' is not a duration"),
        (["--expires", "999999999d"], 1, "outside the years 1970 to 9999"),
        (["--issuer", "/nowhere"], 1, "no such file"),
        (["--issuer", "/"], 1, "Is a directory"),
        (["--new-issuer", "i.key"], 2, "either --issuer"),
    ],
)
def test_license_issue_rejects_invalid_options(
    run: Run, tmp_path: Path, key_file: Path, arguments: list[str], code: int, sentence: str
) -> None:
    file = tmp_path / "x.license"
    result = run("license", "issue", str(file), "--id", "x", "--max-nodes", "5", "--issuer", str(key_file), *arguments)
    assert (result.exit_code, sentence in result.stderr) == (code, True), result.stderr
    assert not file.exists()


def test_license_issue_requires_exactly_one_issuer_option(run: Run, tmp_path: Path) -> None:
    result = run("license", "issue", str(tmp_path / "x"), "--id", "x", "--max-nodes", "5")
    assert (result.exit_code, "--new-issuer" in result.stderr) == (2, True)


@pytest.mark.parametrize(
    ("content", "mode", "sentence"),
    [
        (ISSUER.encode_file(), 0o644, "accessible to other users"),
        (ISSUER.encode_file().replace("0101", "0102", 1), 0o600, "damaged"),
        ("\udcff", 0o600, "not valid UTF-8"),
        ("x" * 5_000, 0o600, "larger than"),
    ],
)
def test_license_issue_rejects_a_bad_key_file_without_quoting_it(
    run: Run, tmp_path: Path, key_file: Path, content: str, mode: int, sentence: str
) -> None:
    key_file.write_bytes(content.encode(errors="surrogateescape"))
    key_file.chmod(mode)
    result = run("license", "issue", str(tmp_path / "x"), "--id", "x", "--max-nodes", "5", "--issuer", str(key_file))
    assert result.exit_code == 1
    assert sentence in result.stderr
    assert str(key_file) in result.stderr
    assert "01010101" not in result.stderr


# --- show and verify --------------------------------------------------------------------------------


def test_license_show_of_a_file_makes_no_request(run: Run, agent: FakeAgent, file: Path) -> None:
    plain = run("license", "show", str(file)).stdout.splitlines()
    as_json = json.loads(run("license", "show", str(file), "--json").stdout)
    assert plain[0] == "License    acme"
    assert plain[-1] == "Expires    never"
    assert (as_json["identity"], as_json["expires_at"]) == (make_license().identity, None)
    assert agent.asked == []


def test_license_show_prints_the_agents_seats_and_warnings(run: Run, agent: FakeAgent) -> None:
    agent.answer("GET /v1/cluster/license", {"license": SHOWN})
    plain = run("license", "show").stdout.splitlines()
    assert "Seats taken  7" in plain
    assert plain[-1] == "warning: license acme expires in 12 days, on 2027-01-01"
    assert json.loads(run("license", "show", "--json").stdout) == SHOWN
    agent.answer("GET /v1/cluster/license", {"license": None})
    assert "open license" in run("license", "show").stdout
    assert run("license", "show", "--json").stdout == "null\n"


@pytest.mark.parametrize("answer", ["[]", "{}", '{"license": 1}', "no JSON"])
def test_license_show_rejects_a_malformed_response(run: Run, agent: FakeAgent, answer: str) -> None:
    agent.routes["GET /v1/cluster/license"] = Reply(200, answer.encode())
    result = run("license", "show")
    assert (result.exit_code, len(result.stderr.splitlines())) == (1, 1)
    assert "agent?" in result.stderr


def test_license_verify_prints_the_issuer_even_after_expiry(run: Run, file: Path) -> None:
    key = format_public_key(ISSUER.public_key)
    other = format_public_key(SigningKey.generate(bytes).public_key)
    for arguments in ([], ["--issuer", key], ["--issuer", other, "--issuer", key]):
        result = run("license", "verify", str(file), *arguments)
        assert result.exit_code == 0
        assert result.stdout == (
            f"{file} has a valid signature: license acme for 5 nodes, never expires, issued by {key}\n"
        )
    file.write_text(make_license(1_767_225_600_001).text)
    assert "expired 2026-01-01T00:00:00.001Z" in run("license", "verify", str(file)).stdout
    assert json.loads(run("license", "verify", str(file), "--json").stdout)["issuer"] == key


def test_license_verify_rejects_a_damaged_license_or_wrong_issuer(run: Run, tmp_path: Path, file: Path) -> None:
    other = format_public_key(SigningKey.generate(bytes).public_key)
    damaged = tmp_path / "damaged"
    damaged.write_text(make_license().text.replace("e", "f", 1))
    for arguments, code, sentence in (
        ([str(file), "--issuer", other], 1, "not one of the trusted"),
        ([str(damaged)], 1, "cannot be used"),
        ([str(tmp_path / "none")], 1, "No such file"),
        ([str(file), "--issuer", "x"], 2, "not a public key"),
    ):
        result = run("license", "verify", *arguments)
        assert (result.exit_code, sentence in result.stderr) == (code, True), result.stderr
        assert result.stdout == ""


# --- apply ------------------------------------------------------------------------------------------


def test_license_apply_sends_the_file_unchanged(run: Run, agent: FakeAgent, file: Path) -> None:
    agent.answer("PUT /v1/cluster/license", {"license": SHOWN})
    result = run("license", "apply", str(file), "--token", "t")
    assert result.exit_code == 0
    assert result.stdout.startswith("renewed license acme on http://127.0.0.1:")
    asked = agent.last()
    assert asked.body == json.loads(file.read_text())
    assert int(asked.headers["Content-Length"]) == len(file.read_bytes())
    assert asked.headers["Authorization"] == "Bearer t"
    assert json.loads(run("license", "apply", str(file), "--json").stdout) == SHOWN


def test_license_apply_of_an_invalid_file_makes_no_request(run: Run, agent: FakeAgent, file: Path) -> None:
    file.write_text("{}")
    result = run("license", "apply", str(file))
    assert (result.exit_code, agent.asked) == (1, [])
    assert "not a license" in result.stderr


def test_license_apply_prints_the_agents_reason(run: Run, agent: FakeAgent, file: Path) -> None:
    agent.answer("PUT /v1/cluster/license", {"error": "another license", "code": "INVALID_REQUEST"}, 400)
    result = run("license", "apply", str(file))
    assert result.exit_code == 1
    assert "responded: another license" in result.stderr
