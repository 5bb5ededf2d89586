"""No message quotes the secrets of a URL, whatever the setting or field that was given it by mistake."""

import json
from contextlib import suppress

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.client import Client, ClientError
from shoal.node.config.config import SETTINGS
from shoal.node.config.display import definition_as_json, describe_definition, value_as_json
from shoal.node.config.handlers import handler_specs
from shoal.node.config.load import load
from shoal.node.config.parse import ConfigError, read_value
from shoal.node.config.schema import Kind
from shoal.node.services.checks.grpc import check_grpc
from shoal.node.services.checks.tcp import check_tcp
from shoal.node.transport.http.url import Url
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.registration import CHECK_FIELDS, SERVICE_FIELDS

URLS = [
    "https://me:hunter2@h.example/x",
    "https://hunter2@h.example",
    "https://h.example/x?token=hunter2",
    "https://me:hunter2,'=hunter2@h.example/x",
    f"https://me:{'hunter2' * 50}@h.example/x",
    "me:hunter2@h.example",
    "h.example/x?token=hunter2",
]
each_url = pytest.mark.parametrize("url", URLS, ids=range(len(URLS)))


def shapes(url):
    """Return TOML values that contain a URL."""
    text = json.dumps(url)
    return [text, f"[{text}]", f"[[{text}]]", f"[{text}, 1]", f"{{ a = {text} }}", f"[{{ {text} = 1 }}]"]


def messages(flags=None, environ=None):
    """Return the error or the warnings of a configuration."""
    try:
        return "\n".join(load(flags or {}, environ or {}).config.definitions.warnings)
    except ConfigError as error:
        return str(error)


def file_messages(file, text):
    file.write_text(text)
    return messages({"config": str(file)})


def assert_masked(texts):
    leaks = [text for text in texts if "hunter" in text]
    assert not leaks, "\n".join(leaks)


@pytest.mark.slow
@each_url
def test_settings(url, tmp_path):
    found = []
    for setting in SETTINGS:
        found.append(messages(flags={setting.key: url}))
        found.append(messages(environ={setting.variable: url}))
        found += [file_messages(tmp_path / "a.toml", f"{setting.key} = {shape}") for shape in shapes(url)]
        with suppress(ConfigError):
            if setting.kind in (Kind.SEEDS, Kind.HANDLERS, Kind.PATH):
                value = read_value(setting, url if setting.kind is Kind.PATH else [url], "")
                found.append(str(value_as_json(setting.kind, value)))
    assert_masked([*found, messages({"config": url}), messages({"config_dir": (url,)})])


@pytest.mark.slow
@each_url
@pytest.mark.parametrize(
    ("table", "keys"),
    [
        ("[[handler]]", ["name", "events", "tags", "url", "script", "secret_file", "format", "timeout", "queue_size"]),
        ('[[handler]]\nurl = "http://h"', ["name", "events", "tags", "secret_file", "format", "timeout"]),
        ('[[check]]\nname = "c"', CHECK_FIELDS),
        ('[[service]]\nname = "s"', [key for key in SERVICE_FIELDS if key != "id"]),  # an ID is public
    ],
    ids=["handler", "webhook", "check", "service"],
)
def test_tables(url, table, keys, tmp_path):
    lines = [f"{key} = {shape}" for key in keys for shape in shapes(url)] + [f"{json.dumps(url)} = 1"]
    assert_masked([file_messages(tmp_path / "a.toml", f"{table}\n{line}") for line in lines])


@pytest.mark.parametrize("line", ['http = "{}', "http = {}", 'http = 1 "{}" 1', '["{}"]'])
def test_syntax_errors(line, tmp_path):
    text = "check {\n" + line.format(URLS[0]) + "\n}"
    assert_masked([file_messages(tmp_path / "a.hcl", text)])


def test_advice_for_a_webhook_hides_its_path(tmp_path):
    message = file_messages(tmp_path / "a.toml", 'event_handlers = "https://hooks.example/T0/hunter2"')
    assert "hooks.example" in message
    assert_masked([message])


@each_url
async def test_url_in_place_of_an_address(url):
    tcp = CheckDefinition("c", tcp=url)
    grpc = CheckDefinition("c", grpc=url.replace("https", "a+b"))  # a scheme that is no host name, so no lookup
    results = [await check_tcp(tcp), await check_grpc(grpc)]
    shown = [describe_definition(tcp), describe_definition(grpc), definition_as_json(tcp), definition_as_json(grpc)]
    assert_masked(map(str, results + shown))


def test_reprs():
    url = URLS[0]
    config = load({"event_handlers": (url, f"curl {url} -d @-"), "join": (f"exec:curl {url}",)}, {}).config
    assert_masked(map(repr, [config, handler_specs(config), CheckDefinition(http=url), Url.parse(url)]))


def test_script_is_shown_without_the_secrets_of_its_url():
    [spec] = handler_specs(load({"event_handlers": (f"*=curl '{URLS[2]}' -d @-",)}, {}).config)
    assert spec.target == "curl 'https://h.example/x?***' -d @-"


@each_url
def test_address_of_an_agent(url):
    with pytest.raises(ClientError) as raised:
        Client(url)
    assert_masked([str(raised.value)])


@each_url
@pytest.mark.parametrize(
    "command",
    [
        "members --http={}",
        "members --http {to} {}",
        "services register web --http {to} --port {}",
        "services register web --http {to} --port 1 --check-http x{}",
    ],
)
def test_command_line(url, command, closed_address):
    result = CliRunner().invoke(shoal, command.format(url, to=closed_address).split())
    assert result.exit_code == 2
    assert_masked([result.output])
