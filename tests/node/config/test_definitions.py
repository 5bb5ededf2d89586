"""Service and check definitions in files, which are parsed like the bodies of Consul's routes."""

import json
import re
from pathlib import Path
from typing import Any, get_type_hints

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.api.consul.bodies import ConsulCheckBody, ConsulServiceBody
from shoal.node.config.definitions import KEYS, DefinitionReader
from shoal.node.config.load import load_config
from shoal.node.config.parse import ConfigError
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.registration import ABSENT_KINDS, CHECK_FIELDS, OF_SERVICE, SERVICE_FIELDS
from shoal.protocol.catalog.service import Service
from shoal.protocol.escape import escape
from tests.node.config.sample import CONSUL, TOML, load_text


def test_toml_and_consul_definitions_are_equivalent(tmp_path: Path) -> None:
    """`[[service]]` in TOML has Consul's fields in snake_case."""
    defined = load_text(tmp_path, TOML)
    assert defined == load_text(tmp_path, json.dumps(CONSUL), "json")
    assert defined.services == (
        Service("web-1", "web", ("a", "b"), "", 80, (("team", "x"),), True, (2, 1), (("lan", "10.0.0.1", 81),)),
    )
    assert [(check.id, check.service_id, check.kind.value) for check in defined.checks] == [
        ("service:web-1", "web-1", "http"), ("up", "web-1", "ttl"), ("mem", "", "alias"),
    ]  # fmt: skip
    assert defined.checks[0].deregister_after_s == 5_400.0


def test_definitions_have_the_fields_of_the_routes() -> None:
    """TOML accepts exactly the fields that the bodies of the routes have, except those that are rejected."""
    rejected = {*ABSENT_KINDS, "connect", *(row.key.lower() for row in OF_SERVICE)} - {"namespace"}
    for names, body in ((SERVICE_FIELDS, ConsulServiceBody), (CHECK_FIELDS, ConsulCheckBody)):
        accepted = {name.lower() for name in get_type_hints(body)} - rejected
        assert {name.replace("_", "") for name in names} == accepted


@pytest.mark.parametrize(
    "extra",
    [
        {"kind": "connect-proxy"},
        {"proxy": {"destination_service_name": "db"}},
        {"ports": [{"port": 80}]},
        {"partition": "team"},
        {"checks": [{"ttl": "5s", "namespace": "team"}]},
        {"check": {"ttl": "5s", "partition": "team"}},
    ],
)
def test_unsupported_field_is_dropped_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, extra: dict[str, Any]
) -> None:
    """Files that the first release loaded must not keep the agent from starting."""
    defined = load_text(tmp_path, json.dumps({"service": {"name": "web", "port": 80, **extra}}), "json")
    assert [(service.name, service.port) for service in defined.services] == [("web", 80)]
    assert len(defined.checks) == len(extra.keys() & {"check", "checks"})
    assert [record.levelname for record in caplog.records] == ["WARNING"]


@pytest.mark.parametrize(
    ("text", "suffix"),
    [
        ('{"service": {"Name": "web", "SocketPath": "/run/web.sock"}}', "json"),
        ('[[service]]\nname = "web"\nsocket_path = "/run/web.sock"', "toml"),
    ],
)
def test_socket_path_is_kept(tmp_path, caplog, text, suffix):
    assert [service.socket_path for service in load_text(tmp_path, text, suffix).services] == ["/run/web.sock"]
    assert not caplog.messages


def test_unsupported_check_type_is_named_in_the_error(tmp_path: Path) -> None:
    text = json.dumps({"check": {"name": "c", "h2ping": "h:1", "interval": "1s"}})
    with pytest.raises(ConfigError, match="H2PING checks are not supported"):
        load_text(tmp_path, text, "json")


@pytest.mark.parametrize("setting", ["enable_script_checks", "enable_local_script_checks"])
def test_script_checks_need_a_setting(tmp_path: Path, setting: str) -> None:
    text = '[[check]]\nname = "disk"\nargs = ["df"]\ninterval = "10s"\n'
    [check] = load_text(tmp_path, text, **{setting: True}).checks
    assert check == CheckDefinition("disk", "disk", args=("df",), interval_s=10.0)
    with pytest.raises(ConfigError, match='check "disk" runs a program: allow that with enable_local_script_checks'):
        load_text(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ('service = "web"', "service is not a definition: write [[service]]"),
        ("[[service]]\nport = 80", "service 1: Missing service name"),
        ("[[service]]\nname = 'a'\n[[service]]\nname = 'b'\nprot = 1", "unknown field \"prot\"; did you mean 'port'"),
        ("[[service]]\nname = 'a'\nport = '80'", 'service "a": port must be a whole number, not a string'),
        ("[[service]]\nname = 'a'\nport = 70000", 'service "a": Invalid service port 70000'),
        ("[[service]]\nname = 'consul'", "is reserved for this node"),
        ("[[service]]\nname = 'a'\n[[service.checks]]\nhttps = 'x'", "unknown field \"https\"; did you mean 'http'"),
        ("[[service]]\nname = 'a'\n[[service.checks]]\nttl = 30", 'ttl is 30: write a duration with its unit'),
        ("[[service]]\nname = 'a'\n[[service.checks]]\nservice_id = 'b'", "unknown field \"service_id\""),
        ("[[service]]\nname = 'a'\n[[service]]\nname = 'a'", 'service "a": the ID "a" is defined twice'),
        ("[[check]]\nname = 'a'\nttl = '9s'\n[[check]]\nname = 'b'\nid = 'a'\nttl = '9s'", 'the ID "a" is'),
        ("[[check]]\nname = 'a'", 'check "a": Invalid check: TTL must be > 0'),
        ("[[check]]\nname = 'a'\nttl = '9'", 'check "a": time: missing unit in duration "9"'),
        ("[[check]]\nname = 'a'\nttl = '9s'\nservice_id = 'x'", 'refers to the service "x", which no file defines'),
        ("[[check]]\nname = 'serfHealth'\nttl = '9s'", "check ID 'serfHealth' is reserved"),
    ],
)  # fmt: skip
def test_invalid_definition_is_named_in_the_error(text: str, sentence: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=re.escape(sentence)) as refused:
        load_text(tmp_path, text)
    assert "\n" not in str(refused.value)


NAMES = st.sampled_from([*SERVICE_FIELDS, *CHECK_FIELDS, "lan", "x"])
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=3) | st.sampled_from(["10s", "a:1"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=4),
    max_leaves=8,
)


@pytest.mark.slow
@given(st.sampled_from(KEYS), st.dictionaries(NAMES, VALUES) | VALUES, st.booleans())
def test_arbitrary_definitions_are_valid_or_rejected(key: str, value: Any, is_ours: bool) -> None:
    reader = DefinitionReader()
    if isinstance(value, dict):
        value = {"name": "a", "ttl": "9s", **value}
    try:
        reader.read(Path("f"), {key: value}, is_ours=is_ours)
        defined = reader.finish(scripts_enabled=True)
    except ConfigError as error:
        assert escape(str(error)).isprintable()
    else:
        assert all(service.checked() == service for service in defined.services)
        assert all(check.checked() == check for check in defined.checks)


def test_duplicate_id_error_names_both_files(tmp_path: Path) -> None:
    for name in ("a.json", "b.json"):
        (tmp_path / name).write_text('{"service": {"name": "web"}}')
    with pytest.raises(
        ConfigError, match=r'in .*/b\.json: service "web": the ID "web" is defined twice, also in .*/a\.'
    ):
        load_config({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})
