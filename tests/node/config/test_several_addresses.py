"""Settings that take several addresses, and still give one to programs that expect one."""

import copy
import json
import pickle
from dataclasses import replace

import click
import pytest

from shoal.node.config.config import BY_KEY, Config
from shoal.node.config.display import value_as_json
from shoal.node.config.flags import config_flags
from shoal.node.config.inherited import inherit_settings, share_settings
from shoal.node.config.load import load_config
from shoal.node.config.parse import ADDRESSES_MAX, ConfigError
from shoal.node.config.schema import Kind, show_value
from shoal.protocol.address import Address

FIRST, SECOND = Address("127.0.0.1", 4646), Address("172.17.0.1", 4646)
BOTH = f"{FIRST},{SECOND}"


def from_flags(*arguments):
    command = click.command()(config_flags(lambda **flags: load_config(flags, {})))
    return command.main(list(arguments), standalone_mode=False)


@pytest.mark.parametrize("key", ["http", "consul_http", "dns"])
def test_each_source_takes_a_list(key, tmp_path):
    (file := tmp_path / "shoal.toml").write_text(f'{key} = ["{FIRST}", "{SECOND}"]')
    for config in (
        from_flags(BY_KEY[key].flag, BOTH),
        from_flags("--config", str(file)),
        load_config({}, {BY_KEY[key].variable: f'"{FIRST}, {SECOND}, {FIRST}"'}),
        Config.lan(**{key: [FIRST, str(SECOND)]}),
        Config(data_dir=tmp_path, **{key: (FIRST, SECOND)}),
        Config(data_dir=tmp_path, **{key: BOTH}),
    ):
        assert config.addresses(key) == (FIRST, SECOND)
        first = getattr(config, key)
        assert isinstance(first, Address)
        assert (first, str(first)) == (FIRST, str(FIRST))


def test_a_repeated_flag_replaces_the_earlier_one():
    assert from_flags("--http", BOTH, "--http", "127.0.0.2").addresses("http") == (Address("127.0.0.2", 4646),)
    assert from_flags("--http", BOTH, "--http", "off").addresses("http") == ()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"http": []}, "empty"),
        ({"http": ","}, "not an IP address"),
        ({"http": f"{FIRST},off"}, "both off and an address"),
        ({"http": f"{FIRST},example.com"}, "'example.com' is not an IP address"),
        ({"dns": [str(FIRST), 53]}, "53 in the list"),
        ({"dns": [f"127.0.0.1:{port}" for port in range(ADDRESSES_MAX + 1)]}, "too many addresses"),
        ({"rpc": [str(FIRST)]}, "single value"),
        ({"rpc": BOTH}, "rpc"),
    ],
)
def test_invalid_lists_are_rejected(settings, message):
    with pytest.raises(ConfigError, match=message):
        Config.lan(**settings)


def test_copies_keep_all_addresses_and_a_new_value_replaces_all():
    config = Config.lan(http=BOTH)
    for same in (replace(config, acl=True), config.replace(acl=True), Config.lan(http=config.http), copy.copy(config)):
        assert same.addresses("http") == (FIRST, SECOND)
    assert replace(config, http=pickle.loads(pickle.dumps(config.http))) == config
    assert replace(config, http=FIRST).addresses("http") == (FIRST,)
    assert replace(config, http=None).addresses("http") == ()


def test_a_change_of_a_later_address_needs_a_restart():
    one, two = Config.lan(), Config.lan(http=BOTH)
    assert one != two
    assert one.settings_for_restart(two) == two.settings_for_restart(one) == ["http"]
    assert two.settings_for_restart(Config.lan(http=BOTH)) == []


def test_all_addresses_are_shown():
    shown = value_as_json(Kind.LISTENER, Config.lan(http=BOTH).http)
    assert shown == [str(FIRST), str(SECOND)]
    assert show_value(Kind.LISTENER, shown) == f"{FIRST}, {SECOND}"


def test_a_join_token_passes_on_the_addresses_that_suit_any_host():
    text = share_settings(Config.lan(acl=True, http=f"{BOTH},0.0.0.0:1"))
    assert inherit_settings(Config.lan(), text).addresses("http") == (FIRST, Address("0.0.0.0", 1))
    assert inherit_settings(Config.lan(acl=False), text).addresses("http") == (FIRST,)
    assert inherit_settings(replace(Config.lan(), http=BOTH), text).addresses("http") == (FIRST, SECOND)
    assert "http" not in share_settings(Config.lan(acl=True, http=BOTH))
    assert "http" not in share_settings(Config.lan(http=f"{FIRST},0.0.0.0:1"))


def test_addresses_that_a_host_inherited_from_0_11_0_are_all_read():
    stored = json.dumps({"acl": True, "http": "0.0.0.0:1", "http_addresses": [str(FIRST), "0.0.0.0:1"]})
    assert inherit_settings(Config.lan(), stored).addresses("http") == (FIRST, Address("0.0.0.0", 1))
