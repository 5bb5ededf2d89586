"""What a Consul agent's files leave unsaid is imported too."""

import json
from pathlib import Path

import pytest

from shoal.node.config.config import Config
from shoal.node.config.consul.defaults import DIFFERENCES
from shoal.node.config.importer import import_files
from shoal.protocol.address import Address
from tests.shoal.cli.fake_host import fake_host

CLIENT_DEFAULTS = {
    "bind": Address("0.0.0.0", 8301), "consul_http": Address("127.0.0.1", 8500), "dns": Address("127.0.0.1", 8600),
    "http": None, "rpc": None, "datacenter": "dc1", "tags": {}, "join": (), "profile": "lan", "acl": False,
    "dns_domains": ("consul",), "dns_node_ttl": 0, "dns_service_ttls": (), "dns_negative_ttl": 0,
    "dns_only_passing": False, "dns_a_record_limit": 0, "dns_truncate": False, "dns_recursors": (),
    "http_tls_min_version": "1.2", "enable_script_checks": False, "enable_local_script_checks": False,
    "check_update_interval": 300, "check_tls_ca": None, "log_level": "info", "log_json": False, "coordinates": True,
    "leave_on_terminate": True, "rejoin_after_leave": False, "stay_out": False, "reap_after": 72 * 3_600,
}  # fmt: skip
"""The `DebugConfig` of a Consul 1.8.7 client, in Shoal's terms. It reports the default `reconnect_timeout` as 0s."""


@pytest.fixture(autouse=True)
def host(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fake_host(monkeypatch, Path("routes"))


def translate(settings):
    Path("consul.json").write_text(json.dumps(settings))
    return import_files([Path("consul.json")])[0]


def is_noted(result, text):
    return any(text in note for note in result.notes)


@pytest.mark.parametrize("key", CLIENT_DEFAULTS)
def test_default_is_consuls_or_has_a_note(key):
    result = translate({})
    config = Config.from_values(result.settings, "the import")
    assert getattr(config, key) == CLIENT_DEFAULTS[key] or is_noted(result, f"`{key}`")


@pytest.mark.parametrize("difference", [one for one in DIFFERENCES if one.key], ids=lambda one: one.key)
def test_table_has_consuls_value(difference):
    config = Config.from_values({difference.key: difference.value}, "the table")
    assert getattr(config, difference.key) == CLIENT_DEFAULTS[difference.key]


def test_large_service_is_not_truncated():
    assert translate({}).settings["dns_truncate"] is False


def test_dns_defaults_wait_for_dns_to_be_uncommented():
    assert translate({"acl": {"enabled": True}}).settings["dns_truncate"] is False


def test_agent_without_dns_gets_no_dns_defaults():
    assert "dns_" not in translate({"ports": {"dns": -1}}).as_toml()


@pytest.mark.parametrize(
    ("consul", "key", "value"),
    [
        ({"dns_config": {"enable_truncate": True}}, "dns_truncate", True),
        ({"domain": "corp"}, "dns_domains", ["corp"]),
        ({"reconnect_timeout": "8h"}, "reap_after", "8h"),
        ({"leave_on_terminate": False}, "leave_on_terminate", False),
    ],
)
def test_value_in_a_file_wins(consul, key, value):
    result = translate(consul)
    assert result.settings[key] == value
    assert key not in result.pending
    assert not is_noted(result, f"`{key}`")


@pytest.mark.parametrize("is_server", [False, True])
def test_signals_depend_on_the_role(is_server):
    result = translate({"server": is_server})
    assert ("leave_on_terminate" in result.pending) != is_server
    assert is_noted(result, "SIGINT") == is_server
    assert is_noted(result, "server has no counterpart") == is_server


@pytest.mark.parametrize("key", ["leave_on_terminate", "rejoin_after_leave"])
def test_node_that_rejoins_anyway_has_no_note_about_staying_out(key):
    assert "stay_out" not in translate({key: True}).as_toml()
