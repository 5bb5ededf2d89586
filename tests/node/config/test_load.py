"""The sources of settings, their precedence, and the errors that name them."""

import re
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.config.config import SETTINGS, Config
from shoal.node.config.files import FILE_SIZE_MAX
from shoal.node.config.flags import SettingsCommand, config_flags
from shoal.node.config.load import load, load_config
from shoal.node.config.parse import USER_TAGS_MAX, ConfigError, parse_duration
from shoal.node.config.schema import Group, Kind
from shoal.protocol.address import Address
from tools.pages.reference import settings_table

HOME = {"HOME": "/h"}
KEY = "A6EHv/POEL4dcN0Y50vAmWfk1jCbpQ1fHdyGZBJVMbg="


def _flags_of(arguments: list[str]) -> dict[str, Any]:
    taken: dict[str, Any] = {}

    @click.command()
    @config_flags
    def agent(**flags: Any) -> None:
        taken.update(flags)

    result = CliRunner().invoke(agent, arguments)
    assert result.exit_code == 0, result.output
    return taken


def test_source_order_is_flag_environment_file_default(tmp_path: Path) -> None:
    file = tmp_path / "shoal.toml"
    file.write_text('region = "file"\ndatacenter = "file"\nname = "file"\n')
    environ = {**HOME, "SHOAL_DATACENTER": "environ", "SHOAL_NAME": "environ", "SHOAL_CONFIG": str(file)}
    config = load_config(_flags_of(["--name", "flag"]), environ)
    assert (config.name, config.datacenter, config.region, config.profile) == ("flag", "environ", "file", "lan")


def test_every_setting_can_come_from_each_source(tmp_path: Path) -> None:
    text = {
        Kind.NAME: "n1", Kind.PLACE: "eu", Kind.TEXT: "Node one", Kind.FLAG: "true", Kind.BIND: "10.0.0.1:1",
        Kind.LISTENER: "127.0.0.1:2", Kind.SEEDS: "a:1", Kind.HOSTS: "h.example", Kind.PATH: "/p",
        Kind.SIZE: "64MiB", Kind.PLACES: "dc2",
        Kind.DOMAINS: "d.example", Kind.TTL: "5s", Kind.TTLS: "web=5s", Kind.COUNT: "3", Kind.GRACE: "500ms",
        Kind.PROFILE: "wan", Kind.LEVEL: "debug", Kind.TAGS: "k=v", Kind.DURATION: "2h", Kind.PROTOCOL: "1",
        Kind.KEY: KEY, Kind.KEYS: KEY, Kind.TLS_VERSION: "1.3", Kind.HTTP_SERVER: "hypercorn",
        Kind.HANDLERS: "user,query=cat", Kind.SERVERS: "127.0.0.1:3", Kind.NETWORKS: "10.0.0.0/8",
        Kind.SECRET: "shoal-join-a",
    }  # fmt: skip
    toml = {
        Kind.DOMAINS: '["d.example"]', Kind.TTLS: '["web=5s"]', Kind.PLACES: '["dc2"]',
        Kind.SERVERS: '["127.0.0.1:3"]', Kind.NETWORKS: '["10.0.0.0/8"]',
        Kind.FLAG: "true", Kind.SEEDS: '["a:1"]', Kind.HOSTS: '["h.example"]', Kind.TAGS: '{k = "v"}',
        Kind.KEYS: f'["{KEY}"]', Kind.HANDLERS: '["user,query=cat"]',
    }  # fmt: skip
    arguments: list[str] = []
    for setting in SETTINGS:
        arguments += [setting.flag] if setting.kind is Kind.FLAG else [setting.flag, text[setting.kind]]
    file = tmp_path / "shoal.toml"
    file.write_text("\n".join(f"{s.key} = {toml.get(s.kind, repr(text[s.kind]))}" for s in SETTINGS))

    by_flag = load_config(_flags_of(arguments), {})
    by_environ = load_config({}, {setting.variable: text[setting.kind] for setting in SETTINGS})
    by_file = load_config({"config": str(file)}, {})

    assert by_flag == by_environ == by_file
    assert by_flag.reap_after == 7200.0
    assert (by_flag.license_issuers, by_flag.revocation_operator_key) == ((KEY,), KEY)


def test_negated_flag_overrides_the_file(tmp_path: Path) -> None:
    file = tmp_path / "shoal.toml"
    file.write_text("acl = true\n")
    assert load_config({"config": str(file)}, HOME).acl
    assert not load_config(_flags_of(["--config", str(file), "--no-acl"]), HOME).acl


def test_toml_tables_are_name_prefixes(tmp_path: Path) -> None:
    """In TOML `[http] allow_open` is `http_allow_open`, and the listener inside the table is `http.bind`."""
    plain, tables = tmp_path / "plain.toml", tmp_path / "tables.toml"
    plain.write_text(
        "http = '127.0.0.1:1'\nhttp_allow_open = true\nhttp_tls_cert = '/c'\nhttp_tls_key = '/k'\n"
        "consul_http = '127.0.0.1:2'\nlog_level = 'debug'\nlicense = '/l'\ndata_dir = '/d'\n[tags]\nlog = 'x'\n"
    )
    tables.write_text(
        "license.file = '/l'\ndata.dir = '/d'\nlog.level = 'debug'\n[consul]\nhttp = '127.0.0.1:2'\n"
        "[http]\nbind = '127.0.0.1:1'\nallow_open = true\ntls = {cert = '/c', key = '/k'}\n"
        "[revocation]\n[tags]\nlog = 'x'\n"
    )
    assert load_config({"config": str(plain)}, HOME) == load_config({"config": str(tables)}, HOME)


def test_source_lists_are_repeated_flags_or_commas() -> None:
    """A list is a repeated flag, or a variable with commas; an empty variable counts as not set."""
    assert load_config(_flags_of(["--join", "a", "--join", "[::1]:1"]), HOME).join == ("a", "[::1]:1")
    assert load_config({}, {**HOME, "SHOAL_JOIN": "a, b:2 ,", "SHOAL_NAME": ""}).join == ("a", "b:2")
    config = load_config({}, {**HOME, "SHOAL_TAGS": "a=1,b=x=y", "SHOAL_BIND": "localhost"})
    assert (dict(config.tags), config.bind) == ({"a": "1", "b": "x=y"}, Address("127.0.0.1", 7946))


def test_empty_flag_clears_a_list() -> None:
    """An empty flag removes the seeds, tags and hosts of variables and files; an empty key or path is rejected."""
    environ = {**HOME, "SHOAL_JOIN": "a", "SHOAL_TAGS": "a=1", "SHOAL_HTTP_ALLOWED_HOSTS": "x"}
    config = load_config(_flags_of(["--join", "", "--tag", "", "--http-allowed-host", "", "--config-dir", ""]), environ)
    assert (config.join, dict(config.tags), config.http_allowed_hosts) == ((), {}, ())
    assert load_config(_flags_of(["--join", "", "--join", "b"]), HOME).join == ("b",)
    for flag in ("--license-issuer", "--revocation-operator-key", "--key-file", "--data-dir"):
        with pytest.raises(ConfigError, match=flag):
            load_config(_flags_of([flag, ""]), HOME)


@pytest.mark.parametrize(
    ("flags", "environ", "toml", "sentence"),
    [
        ({"bind": "x"}, {}, "", "--bind: 'x' is not an IP address"),
        ({"tags": ("k",)}, {}, "", "--tag: 'k' is not key=value"),
        ({"tags": ("k=1", "k=2")}, {}, "", "--tag: tag 'k' is given twice"),
        ({}, {"SHOAL_ACL": "maybe"}, "", "SHOAL_ACL: 'maybe' is not true or false"),
        ({}, {"SHOAL_BNID": "x"}, "", "unknown variable 'SHOAL_BNID'; did you mean 'SHOAL_BIND'?"),
        ({}, {}, "bnid = 1", "in TOML: unknown setting 'bnid'; did you mean 'bind'?"),
        ({}, {}, "acl = 'yes'", "in TOML: acl: 'yes' is not true or false"),
        ({}, {}, "[http]\nbind = 'x'", "in TOML: http.bind: 'x' is not an IP address"),
        ({}, {}, "http.allow_open = 1", "in TOML: http.allow_open: 1 is not true or false"),
        ({}, {}, "[http]\nalow_open = true", "unknown setting 'http.alow_open'; did you mean 'http.allow_open'?"),
        ({}, {}, "[http]\nbnid = 'x'", "unknown setting 'http.bnid'; did you mean 'http.bind'?"),
        ({}, {}, "[http.tls]\nkye = 'x'", "unknown setting 'http.tls.kye'; did you mean 'http.tls.key'?"),
        ({}, {}, "http_acl = true", "unknown setting 'http_acl'"),
        ({}, {}, "[htpt]", "in TOML: unknown setting 'htpt'; did you mean 'http'?"),
        ({}, {}, "[name]\nfirst = 'x'", "in TOML: unknown setting 'name.first'"),
        ({}, {}, "[profile]", "in TOML: profile: {} is not lan, wan or local"),
        ({}, {}, "a.b.c.d.e.f.g = 1", "in TOML: unknown setting 'a.b.c.d'"),
        ({}, {}, "http_allow_open = true\nhttp.allow_open = false", "http_allow_open is given twice"),
        ({}, {}, "[tags]\nk = 1", "in TOML: tags: the tag 'k' is 1, not a string: write it in quotes"),
        ({}, {}, "tags = 'k=v'", "in TOML: tags: 'k=v' is not a table: write each tag as tags.KEY = \"VALUE\""),
        ({}, {}, "join = '10.0.0.1'", "in TOML: join: '10.0.0.1' is not a list: write [\"10.0.0.1\"]"),
        ({}, {}, "join = ['a', 5]", "in TOML: join: 5 in the list is not a string: write it in quotes"),
        (
            {},
            {},
            "bind = ['127.0.0.1']",
            "bind: ['127.0.0.1'] is a list, but a single value is expected: write \"127.0.0.1\"",
        ),
        ({}, {}, "acl = 'true'", "in TOML: acl: 'true' is a string: write true without quotes"),
        ({}, {}, "datacenter = 1", "in TOML: datacenter: 1 is not a string: write it in quotes"),
        ({}, {}, "name = ", "in TOML: invalid TOML: "),
        ({}, {}, "name = 'x'\nname = 'y'", "in TOML: invalid TOML: "),
        ({"config": "/nowhere/x.toml"}, {}, "", "the config file /nowhere/x.toml cannot be read: No such file"),
        ({}, {"SHOAL_CONFIG": "/"}, "", "the config file / cannot be read: Is a directory"),
    ],
)
def test_invalid_setting_names_its_source(
    flags: dict[str, Any], environ: dict[str, str], toml: str, sentence: str, tmp_path: Path
) -> None:
    file = tmp_path / "shoal.toml"
    if toml:
        file.write_text(toml)
        flags = {**flags, "config": str(file)}
    with pytest.raises(ConfigError, match=re.escape(sentence.replace("TOML:", f"{file}:", 1) if toml else sentence)):
        load_config(flags, {**HOME, **environ})


@pytest.mark.parametrize(
    "raw",
    [
        b"name = '\xff'",
        b"#" * (FILE_SIZE_MAX + 1),
        b"a = " + b"[" * 100_000,
        b"a." * 2_000 + b"b = 1",
        b"tags." + b"a." * 2_000 + b"b = 1",
    ],
)
def test_malformed_or_oversized_file_is_rejected(raw: bytes, tmp_path: Path) -> None:
    file = tmp_path / "shoal.toml"
    file.write_bytes(raw)
    with pytest.raises(ConfigError, match=r"shoal\.toml"):
        load_config({"config": str(file)}, HOME)


@pytest.mark.parametrize(
    ("word", "meant"),
    [
        ("SHOAL_FOO", ""), ("SHOAL_DEBUG", ""), ("SHOAL_BNID", "'SHOAL_BIND'"), ("SHOAL_BIND_ADDR", "'SHOAL_BIND'"),
        ("SHOAL_LOG", "'SHOAL_LOG_JSON' or 'SHOAL_LOG_LEVEL'"),
    ],
)  # fmt: skip
def test_source_suggests_only_a_near_variable(word: str, meant: str) -> None:
    """A suggestion ignores the prefix SHOAL_, which all variables share."""
    with pytest.raises(ConfigError) as refused:
        load_config({}, {**HOME, word: "x"})
    assert str(refused.value) == f"unknown variable {word!r}" + (f"; did you mean {meant}?" if meant else "")


def test_client_and_kubernetes_variables_are_ignored() -> None:
    others = {
        "SHOAL_TOKEN": "t",
        "SHOAL_HTTP_ADDR": "u",
        "SHOAL_CA_FILE": "c",
        "SHOAL_CLIENT_CERT": "c",
        "SHOAL_CLIENT_KEY": "k",
        "SHOAL_TOKEN_FILE": "t",
        "SHOAL_PORT_7946_TCP": "tcp://x",
        "SHOAL_SERVICE_HOST": "x",
    }
    assert load_config({}, {**HOME, **others}).data_dir == Path("/h/.local/share/shoal")


def test_each_setting_has_a_unique_flag_variable_and_docs_row() -> None:
    for names in ({setting.flag for setting in SETTINGS}, {setting.variable for setting in SETTINGS}):
        assert len(names) == len(SETTINGS)
    assert settings_table().count("\n") == len(SETTINGS) + 4


def test_help_lists_each_setting_once_in_its_section() -> None:
    @click.command(cls=SettingsCommand)
    @config_flags
    def agent(**_: Any) -> None:
        """Run a node."""

    pages = agent.get_help(click.Context(agent)).split("\n\n")
    sections = {page.partition(":")[0]: page for page in pages if ":\n" in page}
    assert list(sections) == ["Options", *(group.value for group in Group)]
    for setting in SETTINGS:
        name = setting.flag.removeprefix("--")
        holders = [title for title, page in sections.items() if re.search(rf"\n  --(\[no-\])?{name}\b(?!-)", page)]
        assert holders == [setting.group.value], setting.key


@given(st.integers(0, 1000), st.integers(0, 59), st.integers(0, 59))
def test_duration_is_the_sum_of_its_parts(hours: int, minutes: int, seconds: int) -> None:
    assert parse_duration(f"{hours}h{minutes}m{seconds}s") == hours * 3600 + minutes * 60 + seconds


@pytest.mark.slow
@given(st.text(max_size=20))
def test_arbitrary_text_is_a_nonnegative_duration_or_rejected(text: str) -> None:
    try:
        assert parse_duration(text) >= 0
    except ValueError as error:
        assert "is not a duration" in str(error)


@pytest.mark.parametrize("other", ["", "leave_on_terminate = true", "rejoin_after_leave = true"])
@pytest.mark.parametrize("stay_out", [False, True])
def test_stay_out_in_a_file_overrides_the_systemd_unit(tmp_path, stay_out, other):
    path = tmp_path / "shoal.toml"
    path.write_text(f"stay_out = {str(stay_out).lower()}\n{other}")
    loaded = load({}, {"SHOAL_CONFIG": str(path), "SHOAL_STAY_OUT": "true", "NOTIFY_SOCKET": "/run/notify"})
    assert (loaded.config.stay_out, loaded.sources["stay_out"].kind) == (stay_out, "file")


@pytest.mark.parametrize("key", ["second_look", "own_look", "early_probe"])
def test_removed_setting_is_rejected_in_every_source(key, tmp_path):
    """If it were ignored, the feature that it turned off would silently come back."""
    (tmp_path / "a.toml").write_text(f"{key} = false")
    with pytest.raises(ConfigError, match=f"unknown setting '{key}'"):
        load_config({"config": str(tmp_path / "a.toml")}, {"HOME": "/h"})
    with pytest.raises(ConfigError, match=f"unknown variable 'SHOAL_{key.upper()}'"):
        load_config({}, {"HOME": "/h", f"SHOAL_{key.upper()}": "false"})
    with pytest.raises(ConfigError, match=f"unknown setting '{key}'"):
        Config.lan(**{key: False})
    with pytest.raises(click.NoSuchOption):
        click.command()(config_flags(lambda **_: None)).make_context("agent", ["--no-" + key.replace("_", "-")])


@pytest.fixture
def with_lists(tmp_path: Path) -> str:
    file = tmp_path / "shoal.toml"
    file.write_text('event_handlers = ["./a"]\njoin = ["a"]\ntags = { role = "db", zone = "a", note = "x=1,y=2" }\n')
    return str(file)


def test_tags_and_handlers_add_up_but_other_lists_are_replaced(with_lists: str) -> None:
    flags = _flags_of(["--config", with_lists, "--tag", "zone=c", "--event-handler", "./c", "--join", "c"])
    loaded = load(flags, {**HOME, "SHOAL_TAGS": "zone=b,rack=1", "SHOAL_EVENT_HANDLERS": "./b"})
    assert loaded.config.tags == {"role": "db", "zone": "c", "rack": "1", "note": "x=1,y=2"}
    assert loaded.config.event_handlers == ("./a", "./b", "./c")
    assert loaded.config.join == ("c",)
    assert loaded.sources["tags"] == ("flag", f"--tag, SHOAL_TAGS, {with_lists}")
    assert not loaded.config.definitions.warnings  # the file's odd tag is not blamed on the flag


def test_handler_that_a_flag_repeats_from_the_file_runs_once(with_lists: str) -> None:
    flags = _flags_of(["--config", with_lists, "--event-handler", "./a", "--event-handler", "./b"])
    assert load_config(flags, HOME).event_handlers == ("./a", "./b")


def test_empty_flag_clears_what_it_would_add_to(with_lists: str) -> None:
    flags = _flags_of(["--config", with_lists, "--event-handler", "", "--tag", "", "--tag", "a=1"])
    config = load_config(flags, {**HOME, "SHOAL_TAGS": "b=2"})
    assert (config.tags, config.event_handlers) == ({"a": "1"}, ())


def test_tags_that_are_too_many_together_name_both_sources() -> None:
    tags = [f"k{number}=v" for number in range(USER_TAGS_MAX)]
    with pytest.raises(ConfigError, match=r"--tag.*SHOAL_TAGS"):
        load_config({"tags": tuple(tags)}, {**HOME, "SHOAL_TAGS": "one=more"})
