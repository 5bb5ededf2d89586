"""`shoal config import` keeps health checks and handlers working, or says what they need."""

import json
from pathlib import Path

import pytest

from shoal.node.config.importer import import_files
from tests.shoal.cli.fake_host import fake_host

AGENT_TLS = {"enable_agent_tls_for_checks": True}
FILES = {"ca_file": "/ca.pem", "cert_file": "/agent.pem", "key_file": "/agent.key"}
OTHER_FILES = dict.fromkeys(FILES, "/other.pem")
CHECK_TLS = {"check_tls_ca": "/ca.pem", "check_tls_cert": "/agent.pem", "check_tls_key": "/agent.key"}
SCRIPT_CHECK = {"check": {"name": "disk", "args": ["true"], "interval": "1m"}}


@pytest.fixture(autouse=True)
def host(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fake_host(monkeypatch, Path("routes"))


def translate(settings, name="consul.json"):
    Path(name).write_text(json.dumps(settings))
    return import_files([Path(name)])[0]


def check_tls(result):
    return {key: value for key, value in result.settings.items() if key.startswith("check_tls_")}


def notes_about(result, text):
    return [note for note in result.notes if text in note]


@pytest.mark.parametrize("interval", ["0s", "30s", "1h"])
def test_update_interval_is_translated(interval):
    result = translate({"check_update_interval": interval})
    assert result.settings["check_update_interval"] == interval
    assert not notes_about(result, "check_update_interval")


def test_local_scripts_stay_local():
    result = translate(SCRIPT_CHECK | {"enable_local_script_checks": True})
    assert result.settings["enable_local_script_checks"] is True
    assert "enable_script_checks" not in result.as_toml()
    assert len(result.definitions.checks) == 1


def test_forbidden_script_suggests_the_local_setting():
    result = translate(SCRIPT_CHECK)
    assert not result.definitions.checks
    assert notes_about(result, "enable_local_script_checks")
    assert "enable_script_checks" not in result.as_toml()


@pytest.mark.parametrize(
    "consul",
    [
        FILES,
        {"tls": {"defaults": FILES, "https": OTHER_FILES}},
        {"tls": {"internal_rpc": FILES, "defaults": OTHER_FILES}},
        OTHER_FILES | {"tls": {"defaults": FILES}},
        {"ca_file": "/ca.pem", "ca_path": "/cas", "tls": {"internal_rpc": FILES | {"ca_file": ""}}},
    ],
)
def test_checks_get_the_files_of_internal_rpc(consul):
    assert check_tls(translate(consul | AGENT_TLS)) == CHECK_TLS
    assert check_tls(translate(consul)) == {}
    assert check_tls(translate(consul | {"enable_agent_tls_for_checks": False})) == {}


@pytest.mark.parametrize(
    ("consul", "translated", "missing"),
    [
        (FILES | {"ca_file": "", "ca_path": "/cas"}, {"check_tls_cert", "check_tls_key"}, "check_tls_ca"),
        (FILES | {"key_file": ""}, {"check_tls_ca"}, "check_tls_key"),
        (FILES | {"cert_file": "\0"}, {"check_tls_ca"}, "check_tls_cert"),
        ({"ca_file": "/ca.pem", "auto_encrypt": {"tls": True}}, {"check_tls_ca"}, "check_tls_cert"),
        ({"auto_config": {"enabled": True}}, set(), "check_tls_ca"),
    ],
)
def test_note_names_the_file_that_checks_lack(consul, translated, missing):
    result = translate(consul | AGENT_TLS)
    assert check_tls(result).keys() == translated
    assert notes_about(result, f"`{missing}`")


def test_note_says_which_name_a_certificate_needs():
    assert notes_about(translate(FILES | AGENT_TLS), "tls_server_name")


@pytest.mark.parametrize(
    ("name", "settings", "count"),
    [
        ("consul.json", {"enable_script_checks": True}, 1),
        ("consul.json", {"enable_local_script_checks": True}, 1),
        ("consul.json", SCRIPT_CHECK, 1),
        ("consul.json", {"watches": [{"type": "nodes", "args": ["true"]}]}, 1),
        ("consul.json", {"retry_join": ["provider=aws tag_key=a"]}, 1),
        ("consul.json", SCRIPT_CHECK | {"enable_script_checks": True, "watches": [{"type": "nodes"}]}, 1),
        ("consul.json", {"enable_script_checks": False, "check": {"name": "beat", "ttl": "1m"}}, 0),
        ("serf.json", {"event_handlers": ["a.sh", "user=b.sh"]}, 1),
        ("serf.json", {"event_handlers": ["user=http://127.0.0.1/"]}, 0),
        ("serf.json", {"role": "web"}, 0),
    ],
)
def test_programs_need_the_drop_in(name, settings, count):
    assert len(notes_about(translate(settings, name), "programs.conf")) == count
