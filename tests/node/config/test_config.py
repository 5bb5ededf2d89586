"""Config: reading values, refusing invalid ones, and defaults."""

import re
from collections.abc import Sequence
from datetime import timedelta
from functools import reduce
from operator import or_
from pathlib import Path
from types import UnionType
from typing import Any, get_args, get_type_hints

import pytest

from shoal import kinship
from shoal.node.config.config import BY_KEY, Config, Given, default_data_dir, default_name
from shoal.node.config.parse import ConfigError
from shoal.protocol.address import Address
from shoal.protocol.swim.detector.suspicion import restart_grace_s


def test_config_reads_text_and_typed_values_alike(tmp_path: Path) -> None:
    as_text = Config.lan(name="n1", bind="10.0.0.1:7000", data_dir=str(tmp_path), join=["a.example"], http="off")
    as_values = Config.lan(
        name="n1", bind=Address("10.0.0.1", 7000), data_dir=tmp_path, join=("a.example",), http="OFF"
    )
    assert as_text == as_values
    assert (as_text.bind, as_text.http, as_text.join) == (Address("10.0.0.1", 7000), None, ("a.example",))


@pytest.mark.parametrize("profile", ["lan", "wan", "local"])
def test_config_profile_reaches_the_engine(profile: str, tmp_path: Path) -> None:
    config = getattr(Config, profile)(data_dir=tmp_path, buddy=False, reap_after="2h")
    settings = config.engine_settings(license_id="L")
    assert (settings.profile, settings.buddy, settings.lha_probe) == (profile, False, True)
    assert (settings.reap_after_s, settings.license_id) == (7200.0, "L")


@pytest.mark.parametrize(("given", "seconds"), [(0, 0), ("0", 0), ("0s", 0), ("500ms", 0.5), (2.5, 2.5), ("10m", 600)])
def test_restart_grace_reaches_the_engine(given: str | float, seconds: float, tmp_path: Path) -> None:
    """Zero is a value of its own, and does not select the profile's default."""
    assert restart_grace_s(Config.wan(data_dir=tmp_path, restart_grace=given).engine_settings()) == seconds


@pytest.mark.parametrize(("profile", "seconds"), [("local", 2), ("lan", 3), ("wan", 15)])
def test_restart_grace_defaults_to_the_profile(profile: str, seconds: float, tmp_path: Path) -> None:
    """These are the defaults that --help states."""
    assert restart_grace_s(getattr(Config, profile)(data_dir=tmp_path).engine_settings()) == seconds


def test_watch_settings_need_a_restart(tmp_path: Path) -> None:
    """A reload reports both settings instead of ignoring them."""
    config = Config.lan(data_dir=tmp_path)
    fresh = config.replace(watch_connections=False, restart_grace=0)
    assert config.settings_for_restart(fresh) == ["watch_connections", "restart_grace"]
    assert (config.engine_settings().watch_connections, fresh.engine_settings().watch_connections) == (True, False)


@pytest.mark.parametrize("given", [0.5, "500ms", timedelta(milliseconds=500)])
def test_kinship_passes_the_watch_settings_on(given: object, tmp_path: Path) -> None:
    """A program written for kinship can use them too."""
    settings = kinship.Config.local(restart_grace=given, watch_connections=False).convert(tmp_path).engine_settings()
    assert (settings.restart_grace_s, settings.watch_connections) == (0.5, False)
    with pytest.raises(kinship.ConfigError, match="restart_grace"):
        kinship.Config.local(restart_grace="1h")


@pytest.mark.parametrize(
    ("values", "sentence"),
    [
        ({"restart_grace": -1}, "restart_grace: -1 is not between"),
        ({"restart_grace": "11m"}, "restart_grace: '11m' is not between"),
        ({"restart_grace": float("nan")}, "restart_grace: nan is not between"),
        ({"restart_grace": "soon"}, "restart_grace: 'soon' is not a duration"),
        ({"restart_grace": False}, "is not a duration"),
        ({"qqqqqqqqqq": "x"}, "Config.lan: unknown setting 'qqqqqqqqqq'"),
        ({"name": "n 1"}, "Config.lan: name: invalid member name 'n 1'"),
        ({"name": 7}, "Config.lan: name: 7 is not a string: write it in quotes"),
        ({"bind": "example.org:1"}, "Config.lan: bind: 'example.org:1' is not an IP address with a port"),
        ({"bind": "127.0.0.1:70000"}, "bind: invalid port '70000'"),
        ({"rpc": ["127.0.0.1:1"]}, "rpc: ['127.0.0.1:1'] is a list, but a single value is expected"),
        ({"acl": "yes"}, "acl: 'yes' is not true or false"),
        ({"acl": 1}, "acl: 1 is not true or false"),
        ({"join": "a:1"}, "join: 'a:1' is not a list: write [\"a:1\"]"),
        ({"bind": 7946}, "bind: 7946 is not an IP address with a port"),
        ({"join": ["a:0"]}, "join: 'a:0' has port 0"),
        ({"join": ["a b"]}, "join: 'a b' is not host:port"),
        ({"join": [f"h{n}" for n in range(65)]}, "join: too many seeds: 65 (the limit is 64)"),
        ({"tags": {"region": "eu"}}, "tags: tag 'region' is reserved: set it with --region"),
        ({"tags": {f"k{n}": "v" for n in range(31)}}, "tags: too many tags: 31 (the limit is 30)"),
        ({"tags": {"k": 1}}, "tags: the tag 'k' is 1, not a string: write it in quotes"),
        ({"tags": {"": "v"}}, "tags: tag keys are empty"),
        ({"region": "eu.west"}, "region: 'eu.west' is not 1 to 64 letters"),
        ({"display_name": "x" * 129}, "display_name: display name must be a string of at most 128"),
        ({"profile": "lam"}, "profile: 'lam' is not lan, wan or local"),
        ({"protocol": 2}, "protocol: 2 is not a protocol version that this release supports: 1"),
        ({"protocol": "1.0"}, "protocol: '1.0' is not a protocol version"),
        ({"protocol": True}, "protocol: True is not a protocol version"),
        ({"log_level": "loud"}, "log_level: 'loud' is not debug, info, warning or error"),
        ({"reap_after": "1 day"}, "reap_after: '1 day' is not a duration"),
        ({"reap_after": 0.5}, "reap_after: 0.5 is not between 1s and 366d"),
        ({"reap_after": float("nan")}, "reap_after: nan is not between"),
        ({"data_dir": ""}, "data_dir: '' is not a path"),
        ({"http_allowed_hosts": ["http://x"]}, "http_allowed_hosts: 'http://x' is not a host name"),
        ({"http_tls_cert": "c.pem"}, "http_tls_cert and http_tls_key must be set together"),
        ({"http_tls_client_ca": "c.pem"}, "http_tls_client_ca needs http_tls_cert"),
        ({"http_tls_min_version": "1.1"}, "http_tls_min_version: '1.1' is not 1.2 or 1.3"),
        ({"http_tls_min_version": 1.3}, "http_tls_min_version: 1.3 is not a string: write it in quotes"),
    ],
)
def test_config_error_names_the_source_setting_and_allowed_values(values: dict[str, Any], sentence: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(sentence)) as refused:
        Config.lan(**({"data_dir": "d"} | values))
    assert "\n" not in str(refused.value)
    assert len(str(refused.value)) < 300


def test_config_replace_validates_and_returns_a_copy(tmp_path: Path) -> None:
    config = Config.lan(data_dir=tmp_path, tags={"a": "1"})
    assert config.replace(tags={"b": "2"}).record_tags() == {"b": "2", "region": "global", "dc": "dc1"}
    with pytest.raises(ConfigError):
        config.replace(log_level=3)  # type: ignore[arg-type]
    assert config.record_tags() == {"a": "1", "region": "global", "dc": "dc1"}


def test_config_tags_are_immutable(tmp_path: Path) -> None:
    given = {"a": "1"}
    config = Config.lan(data_dir=tmp_path, tags=given)
    given["b"] = "2"
    assert dict(config.tags) == {"a": "1"}
    with pytest.raises(TypeError):
        config.tags["c"] = "3"  # type: ignore[index]


def test_config_keyword_types_match_its_fields() -> None:
    """`Given`, by which mypy checks `Config.lan`, has each field of Config, with the types that are read for it."""
    also_read: dict[object, object] = {
        Address: str | Address,
        Path: str | Path,
        float: str | float,
        tuple[str, ...]: list[str] | tuple[str, ...],
    }

    def accept(declared: Any) -> object:
        parts = get_args(declared) if isinstance(declared, UnionType) else (declared,)
        return reduce(or_, (also_read.get(part, part) for part in parts))

    declared = {key: accept(hint) for key, hint in get_type_hints(Config).items() if key in BY_KEY}
    for key in ("http", "consul_http", "dns"):
        declared[key] |= Sequence[str | Address]
    assert get_type_hints(Given) == declared


def test_unknown_config_keyword_is_rejected_at_runtime_and_by_mypy() -> None:
    """If mypy accepted it, it would report an unused ignore comment."""
    with pytest.raises(ConfigError, match="unknown setting 'nmae'; did you mean 'name'"):
        Config.lan(nmae="n1")  # type: ignore[call-arg]


@pytest.mark.parametrize(
    ("host", "name"),
    [
        ("web-1.example.org", "web-1.example.org"),
        ("Jörg's Mac.local", "J-rg-s-Mac.local"),
        ("-_-", "node"),
        ("", "node"),
        ("x" * 90, "x" * 64),
    ],
)
def test_default_name_is_the_sanitized_host_name(host: str, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: host)
    assert default_name() == name


def test_config_default_data_dir_follows_xdg() -> None:
    """The default data directory is below XDG_DATA_HOME if that is absolute, else below HOME."""
    assert default_data_dir({"XDG_DATA_HOME": "/d", "HOME": "/h"}) == Path("/d/shoal")
    assert default_data_dir({"XDG_DATA_HOME": "d", "HOME": "/h"}) == Path("/h/.local/share/shoal")
    assert default_data_dir({"HOME": "/h"}) == Path("/h/.local/share/shoal")
