"""A number is never taken for a host. The system's resolver would read `8500` as 0.0.33.52, and `10.1` as 10.0.0.1."""

import socket
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.client import Client, ClientError
from shoal.kinship.values import read_address
from shoal.node.config.config import SETTINGS
from shoal.node.config.handler_spec import read_url
from shoal.node.config.parse import ConfigError, read_text, read_value
from shoal.node.config.schema import Kind, Setting
from shoal.node.transport.http.dial import DialError, dial
from shoal.node.transport.http.proxy import find_proxy
from shoal.node.transport.resolver import Resolver
from shoal.protocol.address import split_host_port
from shoal.protocol.error import InvalidRequest

SUGGESTION = r"127\.0\.0\.1:8500"
RELATIVES = ["0", "0x7f", "0X7F.1", "10.1", "10.0.1", "010.0.0.1", "2130706433", "\uff18\uff15", "10\u30021"]
NAMES = ["123456789012", "3com", "0xygen", "1e3", "10.example", "n1", "8500.internal", "10.0.0.1"]
"""The first is a container's ID that happens to have no letter."""
ADDRESS_KINDS = (Kind.BIND, Kind.LISTENER, Kind.SEEDS, Kind.SERVERS, Kind.HOSTS)
ADDRESS_SETTINGS = {setting.key: setting for setting in SETTINGS if setting.kind in ADDRESS_KINDS}


@pytest.fixture(autouse=True)
def _no_lookups(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(host: object, *_arguments: object, **_options: object) -> None:
        pytest.fail(f"{host!r} was looked up")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    monkeypatch.setattr("trio.open_tcp_stream", fail)


@pytest.mark.parametrize("read", [lambda text: split_host_port(text, 1), read_address, Client])
def test_numbers_are_rejected_and_names_are_not(read: Callable[[str], object]) -> None:
    with pytest.raises((ValueError, ClientError), match=SUGGESTION):
        read("8500")
    for host in RELATIVES:
        for text in (host, f"{host}:80"):
            with pytest.raises((ValueError, ClientError), match="four decimal numbers"):
                read(text)
    for host in NAMES:
        read(f"{host}:80")


def test_exactly_the_short_forms_of_the_c_library_are_rejected() -> None:
    parts = ["0", "08", "010", "0xff", "0x100", "255", "256", "65535", "65536", "16777216", "4294967295", "a"]
    for host in (prefix + part for prefix in ("", "1.", "256.", "1.2.", "0x1.2.3.", "1.2.3.4.") for part in parts):
        try:
            address = socket.inet_ntoa(socket.inet_aton(host))
        except OSError:
            assert split_host_port(host, 1) == (host, 1)
        else:
            with pytest.raises(ValueError, match=address):
                split_host_port(f"{host}:1")


@pytest.mark.parametrize(
    ("line", "variable"),
    [
        ("members", "8500"),
        ("members --http 8500", ""),
        ("members --http http://8500", ""),
        ("members --http https://8500/", ""),
        ("join 8500", "localhost:1"),
        ("peers add 8500", "localhost:1"),
        ("join-token create --address 8500", "localhost:1"),
        ("services register web --port 80 --check-tcp 8500", "localhost:1"),
        ("services register web --port 80 --check-http http://8500/health", "localhost:1"),
    ],
)
def test_command_suggests_the_address(line: str, variable: str) -> None:
    result = CliRunner().invoke(shoal, line.split(), env={"SHOAL_HTTP_ADDR": variable, "SHOAL_TOKEN": "secret"})
    assert result.exit_code == 2
    assert "127.0.0.1:8500" in result.stderr


def test_service_address_is_no_number() -> None:
    result = CliRunner().invoke(shoal, "services register web --port 80 --address 8500 --http localhost:1 --token x")
    assert (result.exit_code, "0.0.33.52" in result.stderr) == (2, True)


@pytest.mark.parametrize("setting", ADDRESS_SETTINGS.values(), ids=ADDRESS_SETTINGS)
def test_setting_rejects_a_number_for_good(setting: Setting) -> None:
    is_host = setting.kind is Kind.HOSTS  # which has no port to suggest
    with pytest.raises(ConfigError, match="four decimal numbers" if is_host else SUGGESTION) as raised:
        read_text(setting, ("8500",), "here")
    assert raised.value.is_permanent


@pytest.mark.parametrize("key", ["http", "bind"])
def test_toml_integer_gets_the_suggestion(key: str) -> None:
    with pytest.raises(ConfigError, match=SUGGESTION):
        read_value(ADDRESS_SETTINGS[key], 8500, "here")


def test_interface_label_may_be_a_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.node.config.parse.interface_host", {"eth0:1": "10.0.0.1"}.get)
    assert read_text(ADDRESS_SETTINGS["bind"], ("eth0:1:7000",), "here") == ("10.0.0.1", 7000)


async def test_join_and_seed_files_resolve_no_number() -> None:
    with pytest.raises(InvalidRequest, match=SUGGESTION):
        await Resolver().resolve("8500", 7946)


@pytest.mark.parametrize("address", ["8500", "8500:80"])
async def test_check_output_suggests_the_address(address: str) -> None:
    """The second is what the URL http://8500 of a check, a webhook or a proxy dials."""
    with pytest.raises(DialError, match=SUGGESTION):
        await dial(address)


def test_proxy_is_not_asked_to_resolve_a_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTP_PROXY", "http://proxy.example:3128")
    monkeypatch.setenv("NO_PROXY", "other.example")
    assert find_proxy("http", "web.example:80") is not None
    assert find_proxy("http", "8500:80") is None
    assert find_proxy("http", "0x7f.1:80") is None


def test_webhook_suggests_the_address() -> None:
    with pytest.raises(ValueError, match=SUGGESTION):
        read_url("http://8500/hook")


def test_definition_still_loads_with_a_warning(tmp_path: Path) -> None:
    file = tmp_path / "shoal.toml"
    file.write_text('[[check]]\nname = "web"\nhttp = "http://8500/health"\ninterval = "5s"\n')
    result = CliRunner().invoke(shoal, ["config", "check", "--config", str(file), "--data-dir", str(tmp_path / "data")])
    assert result.exit_code == 0, result.output
    assert "127.0.0.1:8500" in result.output
