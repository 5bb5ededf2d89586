"""Definition files as people write them: each loads like a clean one, or fails with a message that names the cause."""

import json
import os
import random
import re
import subprocess
import sys
import tracemalloc
from pathlib import Path

import pytest

from shoal.node.config.files import FILE_SIZE_MAX
from shoal.node.config.hcl import parse_hcl
from shoal.node.config.load import load_config
from shoal.node.config.parse import ConfigError
from shoal.protocol.catalog.registration import CHECK_FIELDS, SERVICE_FIELDS
from tests.node.config.sample import CONSUL, TOML, load_text
from tests.support.effort import examples

HTTP = {"http": "http://h/", "interval": "10s"}
WEB = {"name": "web", "port": 80}


@pytest.fixture(autouse=True)
def private_files():
    """Some files here contain secrets, which get a warning of their own if every user can read them."""
    previous = os.umask(0o077)
    yield
    os.umask(previous)


def as_toml(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(key)} = {as_toml(item)}" for key, item in value.items()) + "}"
    return "[" + ", ".join(map(as_toml, value)) + "]" if isinstance(value, list) else json.dumps(value)


@pytest.fixture(params=["json", "toml", "hcl"])
def load_service(request, tmp_path):
    """Load one service in each format; an inline table of TOML is also valid HCL."""

    def load(**fields):
        service = WEB | fields
        text = json.dumps({"service": service}) if request.param == "json" else f"service = {as_toml(service)}"
        return load_text(tmp_path, text, request.param, enable_script_checks=True)

    return load


def test_mistakes_are_errors_that_name_the_cause(load_service):
    for fields, words in [
        ({"health_check": HTTP}, "health_check"),
        ({"check_http": "http://h/"}, "check_http"),
        ({"check": HTTP, "chek": HTTP}, "chek"),
        ({"check": HTTP | {"owner": "a"}}, "owner"),
        ({"mata": {}}, "mata 'meta'"),
        ({"chek": HTTP}, "chek 'check'"),
        ({"Tag": []}, "Tag 'tags'"),
        ({"adress": "h"}, "adress 'address'"),
        ({"check": {"htpp": "http://h/", "interval": "1s"}}, "htpp 'http'"),
        ({"checks": [HTTP | {"tls-skip-verify": True}]}, "'tls_skip_verify'"),
        ({"check": HTTP | {"deregister_critical_after": "1m"}}, "'deregister_critical_service_after'"),
        ({"weights": {"passing": 2, "warnign": 1}}, "'warning'"),
        ({"tagged_addresses": {"lan": {"adress": "h"}}}, "'address'"),
        ({"check": HTTP | {"timeout": 5}}, "timeout unit"),
        ({"check": HTTP | {"interval": 2.5}}, "interval unit"),
        ({"check": {"TTL": 30_000}}, "ttl unit"),
        ({"check": HTTP | {"timeout": "-5s"}}, "timeout negative"),
        ({"check": HTTP | {"failures_before_critical": -1}}, "failures_before_critical negative"),
        ({"check": HTTP | {"ttl": "5s"}}, "ttl http"),
        ({"check": HTTP | {"tcp": "h:1"}}, "tcp http"),
        ({"check": HTTP | {"docker_container_id": "c"}}, "docker_container_id http"),
        ({"check": {"ttl": "5s", "interval": "1s"}}, "ttl interval"),
        ({"check": {"args": ["a"], "script": "b", "interval": "1s"}}, "args script"),
        ({"check": HTTP | {"id": "a", "check_id": "b"}}, "check_id"),
        ({"checks": [HTTP | {"id": "a"}, {"id": "a", "ttl": "5s"}]}, "twice"),
        ({"Port": 81}, "port once"),
    ]:
        with pytest.raises(ConfigError) as raised:
            load_service(**fields)
        message = str(raised.value).partition('"web"')[2]
        assert all(word in message for word in words.split()), message


def test_other_ignored_keys_get_one_warning_each(load_service):
    for fields, key in [
        ({"#team": "a"}, "team"),
        ({"check": HTTP | {"_comment": "a"}}, "comment"),
        ({"locality": {"region": "eu"}}, "locality"),
        ({"check": HTTP | {"http": "http://[::1/up"}}, "URL"),
        ({"ports": [{"port": 81, "default": True}]}, "ports"),
        ({"token": "s3cret"}, "token"),
        ({"connect": {"sidecar_service": {}}}, "connect"),
        ({"check": {"ttl": "5s", "timeout": "1s"}}, "timeout"),
        ({"check": {"tcp": "h:1", "interval": "1s", "tls_skip_verify": True}}, "tls_skip_verify"),
    ]:
        defined = load_service(**fields)
        [warning] = defined.warnings
        assert (key in warning, "s3cret" in warning, defined.services[0].port) == (True, False, 80)


def test_clean_definition_has_no_warning(load_service):
    check = HTTP | {"timeout": "1m", "ttl": "0s", "tcp": "", "grpc_use_tls": False, "id": "a", "CheckID": "a"}
    assert load_service(check=check, kind="", connect={}, meta={"prot": "x"}).warnings == ()


def test_setting_below_a_toml_table_is_an_error(tmp_path):
    with pytest.raises(ConfigError, match="acl"):
        load_text(tmp_path, "[[service]]\nname = 'web'\nacl = true")


def test_json_that_meant_nanoseconds_still_loads(tmp_path):
    check = HTTP | {"interval": 10_000_000_000, "timeout": 0, "#timeout": "1s"}
    defined = load_text(tmp_path, json.dumps({"service": WEB | {"check": check}}), "json")
    assert (defined.checks[0].interval_s, len(defined.warnings)) == (10, 2)


@pytest.mark.parametrize(
    ("text", "counts"),
    [
        ("", (0, 0)),
        (" \r\n", (0, 0)),
        ('{"services": null, "check": null, "checks": [null]}', (0, 0)),
        ('{"Service": {"Name": "a"}, "CHECKS": [{"Name": "c", "TTL": "9s"}]}', (1, 1)),
        ('{"service": {"name": "a", "check": [{"ttl": "9s"}, {"ttl": "8s"}], "checks": {"ttl": "7s"}}}', (1, 3)),
        ('{"service": {"name": "a", "check": [], "meta": [{"a": "b"}]}}', (1, 0)),
        ('{"service": {"name": "a"}, "service": {"name": "b"}}', (2, 0)),
    ],
)
def test_json_loads_in_all_of_its_shapes(tmp_path, text, counts):
    defined = load_text(tmp_path, text, "json")
    assert (len(defined.services), len(defined.checks), defined.warnings) == (*counts, ())


def test_hcl_file_with_only_a_misplaced_check_is_not_skipped(tmp_path):
    (tmp_path / "a.hcl").write_text('health_check { service_id = "web" ttl = "1m" }')
    with pytest.raises(ConfigError, match="health_check"):
        load_config({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})


def test_agent_settings_get_one_warning(tmp_path):
    (tmp_path / "a.json").write_text(json.dumps({"server": True, "encrypt": "s3cret", "service": WEB}))
    (tmp_path / "b.hcl").write_text('datacenter = "dc9"\nports { grpc = 8502 }')
    config = load_config({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})
    [warning] = config.definitions.warnings
    assert all(key in warning for key in ("server", "encrypt", "datacenter", "ports"))
    assert "s3cret" not in warning
    assert (len(config.definitions.services), config.datacenter == "dc9") == (1, False)


@pytest.mark.parametrize(
    "values",
    [
        {"servcie": WEB},
        {"cheks": []},
        WEB,
        {"health_check": HTTP, "service": WEB},
        {"check_http": "http://h/", "service": WEB},
        {"health_check": HTTP | {"service_id": "web"}},
        {"probes": [{"name": "disk", "ttl": "1m"}]},
    ],
)
def test_definition_under_a_wrong_key_is_not_taken_for_settings(tmp_path, values):
    with pytest.raises(ConfigError, match=next(iter(values))):
        load_text(tmp_path, json.dumps(values), "json")


HCL = """
# a comment
service {
  name = "web", "id" = "web-1" // another
  port = 0120 /* and
  another */
  tags = ["a", "b",]
  enable_tag_override = true
  meta { "team" = "x" }
  weights = { passing = 2 }
  tagged_addresses "lan" { address = "10.0.0.1", port = 81 }
  check {
    http = "http://h/"
    interval = "10s"
    deregister_critical_service_after = "90m"
    header { X = ["1"] }
  }
}
check { id = "up" service_id = "web-1" ttl = "30s" status = "passing" }
checks = [{ name = "mem", alias_service = "web-1" }]
"""


@pytest.mark.parametrize(
    "text",
    [HCL, HCL.replace("\n", "\r\n"), HCL.replace("\n", "\r"), json.dumps(CONSUL)],
    ids=["lf", "crlf", "cr", "json"],
)
def test_hcl_defines_the_same_as_toml(tmp_path, text):
    assert load_text(tmp_path, text, "hcl") == load_text(tmp_path, TOML)


def test_repeated_hcl_blocks_stay_separate(tmp_path):
    text = """
        service { name = "a" meta { true_name = "1" } meta { y = "2" } check { ttl = "1s" } check { ttl = "2s" } }
        service { id = "b" name = "a" }
    """
    defined = load_text(tmp_path, text, "hcl")
    assert [(one.id, len(one.meta)) for one in defined.services] == [("a", 2), ("b", 0)]
    assert [one.ttl_s for one in defined.checks] == [1, 2]


@pytest.mark.parametrize(
    ("written", "value"),
    [
        (r'"a\n\t\"b\" \\n C:\\"', 'a\n\t"b" \\n C:\\'),
        (r'"\u00fc \xc3\xbc \101 ü # //"', "ü ü A ü # //"),
        (r'"${HOME:-"/a\b"} $x %{y} $"', r'${HOME:-"/a\b"} $x %{y} $'),
        ('<<EOF\n  a \\n "b" EOF\n\nEOF', '  a \\n "b" EOF\n\n'),
        ("<<EOF\ra\r\nb\rEOF", "a\nb\n"),
        ("<<-EOF\n    a\n      b\n    EOF", "a\n  b\n"),
    ],
)
def test_hcl_strings(tmp_path, written, value):
    assert load_text(tmp_path, f'service {{ name = "a" tags = [{written}\n] }}', "hcl").services[0].tags == (value,)


@pytest.mark.parametrize("line", ["name = web", 'name = "web', r'name = "\d"', "port 80", 'tags = ["a" "b"]', "a = /"])
def test_hcl_syntax_error_names_its_line(tmp_path, line):
    with pytest.raises(ConfigError, match="line 5"):
        load_text(tmp_path, f"service {{\nid = <<A\na\nA\n{line}\n}}\n", "hcl")


PIECES = [
    *'{}[]=,:"\\\n#/.-\0é',
    *(
        "${",
        "<<A\n",
        "\nA\n",
        "/*",
        "null",
        "true",
        "1e999",
        "9" * 5_000,
        "0x" + "f" * 5_000,
        "[" * 2_000,
        "a {" * 2_000,
    ),
    *(r"\ud800", r"\xff", "1979-05-27", "nan", "[]", "{}", "[{}]", "-1", "service", *SERVICE_FIELDS, *CHECK_FIELDS),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("suffix", "clean"), [("json", json.dumps(CONSUL)), ("toml", TOML), ("hcl", HCL)], ids=range(3)
)
def test_no_file_ends_in_a_traceback(tmp_path: Path, suffix, clean):
    """Damage a valid file in a few places; it loads, or fails with a message that names it."""
    for seed in range(examples(300)):
        rng = random.Random(seed)
        tokens = re.findall(r'"[^"]*"|\w+|\W', clean)
        for _ in range(rng.randint(1, 3)):
            at, piece = rng.randrange(len(tokens)), rng.choice(rng.choice([PIECES, tokens]))
            tokens[at : at + rng.randint(0, 1)] = [rng.choice([piece, f'"{piece}"', ""])]
        try:
            messages = load_text(tmp_path, "".join(tokens), suffix).warnings
        except ConfigError as error:
            messages = [str(error)]
        assert all(f"a.{suffix}" in message for message in messages), f"seed {seed}"


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.hcl", 'job "a" {\n  type = var.type\n  service {\n    name = "a"\n  }\n}'),
        ("a.hcl", 'service "web" { policy = "write" }'),
        ("a.hcl", 'name = "volume"'),
        ("a.JSON", "{"),
        ("a.TOML", "["),
    ],
)
def test_other_file_in_the_directory_gets_a_warning(tmp_path, name, text):
    (tmp_path / "web.json").write_text(json.dumps({"service": WEB}))
    (tmp_path / name).write_text(text)
    defined = load_config({"config_dir": (str(tmp_path),)}, {"HOME": "/h"}).definitions
    assert [service.port for service in defined.services] == [80]
    assert name in defined.warnings[0]


def test_service_that_is_defined_in_hcl_and_json_is_an_error(tmp_path):
    (tmp_path / "web.json").write_text(json.dumps({"service": WEB}))
    (tmp_path / "a.hcl").write_text('service { name = "web" port = 81 }')
    with pytest.raises(ConfigError, match=r"web\.json.*defined twice, also in .*a\.hcl"):
        load_config({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})


@pytest.mark.parametrize(
    "content",
    [
        b'service { name = "a" prot = 1 }',
        b'  services = [{ name = "a" }',
        b'# web\n  service { name = "a" port = }',
        b'/* web */ datacenter = "a" service { name = "a" port = }',
        b'acl {\nservice { name = "a" }',
        b'servce { name = "a" }',
        b'{\n  "datacenter": "a",\n  "service": {',
        '# café\nservice { name = "a" }'.encode("cp1252"),
        'service { name = "a" }'.encode("utf-16"),
        b"#" * FILE_SIZE_MAX + b'\nservice { name = "a" }',
    ],
    ids=len,
)
def test_broken_hcl_definition_in_the_directory_is_an_error(tmp_path, content):
    (tmp_path / "a.hcl").write_bytes(content)
    with pytest.raises(ConfigError, match=r"a\.hcl"):
        load_config({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})


@pytest.mark.parametrize(
    "ports", ["ports { port = 1 } ports { port = 2 default = true }", "ports = [{ port = 2 }, { port = 3 }]"]
)
def test_ports_supply_the_default_port(tmp_path, ports):
    defined = load_text(tmp_path, f'service {{ name = "a" {ports} }}', "hcl")
    assert (defined.services[0].port, len(defined.warnings)) == (2, 1)


@pytest.mark.parametrize(
    ("form", "piece"),
    [
        ("/*{}*/", "a\n"),
        ("a = <<A\n{}A", "\n"),
        ("a = <<-A\n{} A", " a\n"),
        ('a = "{}"', "a"),
        ('a = "${{{}}}"', "{}"),
        ("{}", "#\n"),
    ],
)
def test_hcl_needs_memory_in_proportion_to_the_file(form, piece):
    text = form.format(piece * 200_000)
    tracemalloc.start()
    try:
        parse_hcl(text)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 10 * len(text)


@pytest.mark.slow
def test_hcl_is_read_without_docstrings_and_assertions():
    program = "import sys; from shoal.node.config.hcl import parse_hcl; print(parse_hcl(sys.stdin.read()))"
    command = [sys.executable, "-OO", "-bb", "-W", "error", "-c", program]
    result = subprocess.run(command, input=HCL, capture_output=True, text=True, timeout=60, check=True)
    assert (result.stdout, result.stderr) == (f"{parse_hcl(HCL)}\n", "")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("site.JSON", '{"service": {"name": "web"}}'),
        ("site.Hcl", 'service { name = "web" }'),
        ("site.JSON", '[[service]]\nname = "web"'),
    ],
)
def test_named_file_may_have_an_uppercase_extension(tmp_path, name, text):
    (tmp_path / name).write_text(text)
    config = load_config({"config": str(tmp_path / name)}, {"HOME": "/h"})
    assert [service.name for service in config.definitions.services] == ["web"]


@pytest.mark.parametrize("name", ["site.json", "site.JSON"])
def test_keys_that_serf_shares_are_accepted_whatever_the_case_of_the_extension(tmp_path, name):
    (tmp_path / name).write_text('{"node_name": "a", "log_level": "info", "retry_join": ["a"]}')
    config = load_config({"config": str(tmp_path / name)}, {"HOME": "/h"})
    assert not config.definitions.services
