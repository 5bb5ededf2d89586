"""`shoal config import`, and Serf's files given to the agent."""

import json
import re
import tomllib

import psutil
import pytest

from shoal.node.config.serf import NO_COUNTERPART
from shoal.node.storage.key_file import write_key_file
from tests.shoal.cli.fake_host import fake_host

SECRET = "c2VjcmV0LXNlY3JldC0xNg=="


@pytest.fixture
def convert(run, tmp_path, monkeypatch):
    """Return a function that imports Serf files, checks the TOML, and returns its settings and the command's result."""
    monkeypatch.chdir(tmp_path)
    fake_host(monkeypatch, tmp_path / "routes")

    def convert_files(*contents):
        for number, content in enumerate(contents):
            (tmp_path / f"{number}.json").write_text(json.dumps(content))
        result = run("config", "import", *(f"{number}.json" for number in range(len(contents))))
        assert result.exit_code == 0, result.output
        (tmp_path / "shoal.toml").write_text(result.stdout)
        checked = run("config", "check", "--config", "shoal.toml", "--data-dir", "data")
        assert checked.exit_code == 0, checked.output
        return tomllib.loads(result.stdout), result

    return convert_files


def test_settings_are_translated(convert):
    handlers = ["member-join,user:deploy=./run.sh 'a,b' \"$X\" \\\n é", "log.sh"]
    settings, _ = convert({
        "Node_Name": "n1", "bind": "127.0.0.1:5000", "advertise": "127.0.0.2", "profile": "wan", "log_level": "TRACE",
        "role": "web", "tags": {"dc": "east", "region": "us", "a.b c": 'x="1",y=🐟'}, "start_join": ["n2/127.0.0.3"],
        "retry_join": ["[::1]:7000"], "snapshot_path": "serf.snapshot", "rejoin_after_leave": True,
        "leave_on_terminate": True, "disable_coordinates": True, "reconnect_timeout": "72h", "tombstone_timeout": "1h",
        "rpc_addr": "127.0.0.1:7374", "event_handlers": handlers,
    })  # fmt: skip
    assert settings == {
        "name": "n1", "bind": "127.0.0.1:5000", "advertise": "127.0.0.2:7946", "profile": "wan", "log_level": "debug",
        "tags": {"role": "web", "a.b c": 'x="1",y=🐟'}, "datacenter": "east", "region": "us",
        "join": ["127.0.0.3:5000", "[::1]:7000"], "data_dir": "serf.snapshot.shoal", "rejoin_after_leave": True,
        "leave_on_terminate": True, "coordinates": False, "reap_after": "72h", "rpc": "127.0.0.1:7374",
        "event_handlers": handlers,
    }  # fmt: skip


def test_rpc_is_on_by_default(convert):
    assert convert({"rpc_auth": "", "tags": None})[0] == {"rpc": "127.0.0.1:7373"}


def test_files_are_merged_in_order(convert):
    first = {"node_name": "a", "profile": "wan", "tags": {"x": "1", "y": "1"}, "start_join": ["127.0.0.1:1"]}
    settings, _ = convert(first, {"node_name": "b", "profile": "", "tags": {"y": "2"}, "start_join": ["127.0.0.1:2"]})
    assert (settings["name"], settings["profile"], settings["tags"]) == ("b", "wan", {"x": "1", "y": "2"})
    assert settings["join"] == ["127.0.0.1:1", "127.0.0.1:2"]


def test_skipped_settings_are_reported(convert):
    rejected = {"node_name": "a b", "bind": "a:b:c", "tombstone_timeout": "soon", "event_handlers": ["x=y", "\ud800"]}
    serf = dict.fromkeys([*NO_COUNTERPART, "encrypt"], SECRET) | rejected | {"tags": {"long": "x" * 100_000, "ok": "1"}}
    settings, result = convert(serf | {"line\nbreak\x7f": 1})
    assert settings == {"rpc": "127.0.0.1:7373", "tags": {"ok": "1"}}
    assert [key for key in serf if key not in result.stdout or key not in result.stderr] == []
    assert SECRET not in result.output


@pytest.mark.parametrize("serf", [{"rpc_auth": SECRET, "encrypt_key": SECRET}, {"rpc_addr": ":7373"}])
def test_rpc_stays_off_until_it_has_its_secret(convert, run, tmp_path, serf):
    settings, result = convert(serf)
    assert settings == {}
    assert SECRET not in result.output

    write_key_file(tmp_path / "cluster.key")
    (tmp_path / "rpc.secret").touch(0o600)
    (tmp_path / "rpc.secret").write_text(SECRET)
    completed = re.sub(r"(?m)^# (?=\w+ = )", "", result.stdout).replace("/etc/shoal", str(tmp_path))
    (tmp_path / "shoal.toml").write_text(completed)
    assert tomllib.loads(completed).keys() == {"key_file", "rpc", "rpc_auth_file"}
    assert run("config", "check", "--config", "shoal.toml", "--data-dir", "data").exit_code == 0


@pytest.mark.parametrize(
    "text", ["", "[]", "[" * 100_000, '{"tags": {"a": 1}}', f'{{"rpc_auth": ["{SECRET}"]}}'], ids=len
)
def test_malformed_file_prints_no_toml(run, tmp_path, text):
    (tmp_path / "serf.json").write_text(text)
    result = run("config", "import", str(tmp_path / "serf.json"))
    assert (result.exit_code, result.stdout) == (2, "")
    assert "serf.json" in result.stderr
    assert SECRET not in result.stderr


@pytest.mark.parametrize(
    ("name", "content", "flag", "exit_code"),
    [
        ("serf.json", {"node_name": "n1", "event_handlers": ["a.sh"]}, "--config", 2),
        ("serf.conf", {"node_name": "n1"}, "--config", 2),
        ("serf.json", {"bind": "127.0.0.1"}, "--config-dir", 0),
        ("maybe-consul.json", {"node_name": "n1"}, "--config", 0),
    ],
)
def test_serf_file_points_to_the_import(run, tmp_path, name, content, flag, exit_code):
    (tmp_path / name).write_text(json.dumps(content))
    result = run("config", "show", flag, str(tmp_path / name if flag == "--config" else tmp_path))
    assert result.exit_code == exit_code
    assert f"shoal config import {tmp_path / name}" in result.stderr


@pytest.mark.parametrize(
    ("bind", "expected"), [("", "{}:7946"), ("0.0.0.0:5000", "{}:5000"), ("127.0.0.1:5000", "127.0.0.1:5000")]
)
def test_interface_becomes_the_bind_address(convert, bind, expected):
    name = next(name for name, entries in psutil.net_if_addrs().items() if entries[0].address == "127.0.0.1")
    settings, _ = convert({"interface": name, "bind": bind})
    assert settings["bind"] == expected.format(name)


def test_interface_of_another_machine_is_kept(run, tmp_path):
    (tmp_path / "serf.json").write_text('{"interface": "absent9"}')
    result = run("config", "import", str(tmp_path / "serf.json"))
    assert (tomllib.loads(result.stdout)["bind"], "absent9" in result.stderr) == ("absent9:7946", True)


def test_discover_is_translated(convert):
    assert convert({"discover": "prod"})[0]["discover"] == "prod"
    settings, result = convert({"discover": "a b"})
    assert "discover" not in settings
    assert "discover was left out" in result.stderr


@pytest.mark.parametrize("key", ["start_join", "retry_join"])
@pytest.mark.parametrize(
    "seed",
    [
        f"exec:list --token {SECRET}", f"exec:/bin/list {SECRET}", f"n1/exec:list {SECRET}", f" exec:list {SECRET}",
        f"127.0.0.2,exec:list {SECRET}", f"'exec:list {SECRET}'", "file:seeds", "file:/etc/seeds", "srv+seeds.test",
    ],
)  # fmt: skip
def test_join_entries_never_become_commands_or_files(convert, key, seed):
    settings, result = convert({key: ["127.0.0.1:1", seed, "exec:7946"]})
    assert settings["join"] == ["127.0.0.1:1", "exec:7946"]
    assert f"{key}: entry 2 was left out" in result.stderr
    assert SECRET not in result.output
