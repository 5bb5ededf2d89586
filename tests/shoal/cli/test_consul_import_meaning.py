"""An import means what Consul meant, and passes `config check` unless it says what stands in the way."""

import json
import tomllib
from pathlib import Path
from socket import AF_INET
from types import SimpleNamespace

import psutil
import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from shoal.node.config.consul.sockaddr import expand, find_interface
from shoal.node.config.load import load
from tests.shoal.cli.fake_host import fake_host

INTERFACES = {
    "lo": "127.0.0.1/8 ::1/128",
    "docker0": "172.17.0.1/16",
    "eth0": "192.168.1.5/24 fd00::5/64",
    "eth1": "10.0.0.5/8",
    "wan0": "8.0.0.1/24",
    "off0": "10.9.0.1/16",
}
ROUTES = """Iface Destination Gateway Flags RefCnt Use Metric Mask
docker0 000011AC 00000000 0001 0 0 0 0000FFFF
eth1 00000000 0100000A 0003 0 0 600 00000000
eth0 00000000 0101A8C0 0003 0 0 100 00000000
"""
ALL = ' | join "address" " "'
FORWARDABLE = "172.17.0.1 192.168.1.5 fd00::5 10.0.0.5 8.0.0.1 10.9.0.1"
CONSULS_RESULTS = {
    "GetPrivateIP": "192.168.1.5",
    "GetPublicIP": "8.0.0.1",
    'GetInterfaceIP "^eth"': "10.0.0.5",
    'GetAllInterfaces | attr "address"': "127.0.0.1",
    "GetPrivateInterfaces" + ALL: "192.168.1.5 fd00::5 10.0.0.5 172.17.0.1",
    'GetAllInterfaces | include "name" "eth1|docker" | include "network" "10.0.0.0/8|172.16.0.0/12"' + ALL: (
        "10.0.0.5 172.17.0.1"
    ),
    "GetDefaultInterfaces" + ALL: "192.168.1.5 fd00::5",
    'GetAllInterfaces | include "flags" "forwardable|up"' + ALL: f"127.0.0.1 ::1 {FORWARDABLE}",
    'GetAllInterfaces | include "flags" "forwardable"' + ALL: FORWARDABLE,
    'GetAllInterfaces | exclude "flags" "loopback"' + ALL: FORWARDABLE,
    'GetAllInterfaces | include "flags" "up|loopback"' + ALL: "127.0.0.1 ::1",
    'GetAllInterfaces | include "rfc" "1918" | sort "size" | limit 2' + ALL: "10.0.0.5 172.17.0.1",
    'GetAllInterfaces | include "type" "IPv4" | sort "-name,address"' + ALL: (
        "8.0.0.1 10.9.0.1 127.0.0.1 10.0.0.5 192.168.1.5 172.17.0.1"
    ),
    'GetAllInterfaces | include "type" "ipv4" | sort "private,address" | offset 1' + ALL: (
        "10.9.0.1 127.0.0.1 172.17.0.1 192.168.1.5 8.0.0.1"
    ),
}
"""What Consul 1.8.7 made of each template, on a host with these interfaces and its default route on eth0."""


@pytest.fixture(autouse=True)
def empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def host(monkeypatch):
    fake_host(monkeypatch, Path("routes"), INTERFACES, ROUTES)


@pytest.mark.parametrize("template", CONSULS_RESULTS)
def test_template_selects_what_consul_selects(host, template):
    assert expand("{{ " + template + " }}") == CONSULS_RESULTS[template].split()


@pytest.mark.parametrize(
    "stage", ['exclude "name" "^eth[[:digit:]]"', 'sort "-size"', 'include "network" "192.168.1.0/25"']
)
def test_template_selects_no_address_that_consul_would_not(host, stage):
    with pytest.raises(ValueError, match="template"):
        expand("{{ GetAllInterfaces | " + stage + ALL + " }}")


def test_template_without_a_match_keeps_the_other_addresses(host):
    assert expand('127.0.0.1 {{ GetInterfaceIP "absent9" }}') == ["127.0.0.1"]


def test_link_local_address_is_selected_but_is_not_forwardable(host):
    """Containers often reach their host's agent at such an address, on a dummy interface."""
    psutil.net_if_addrs()["dummy0"] = [SimpleNamespace(family=AF_INET, address="169.254.1.1", netmask="255.255.0.0")]
    assert expand('{{ GetAllInterfaces | include "name" "dummy0" | attr "address" }}') == ["169.254.1.1"]
    assert expand('127.0.0.1 {{ GetInterfaceIP "dummy0" }}') == ["127.0.0.1"]
    assert "169.254.1.1" not in expand("{{ GetPrivateIPs }}")


def test_all_addresses_of_an_interface_include_loopback(host):
    assert expand('{{ GetInterfaceIPs "lo|docker0" }}') == ["127.0.0.1", "172.17.0.1", "::1"]


def test_pattern_is_not_taken_for_the_name_of_an_interface(host):
    assert find_interface('{{ GetInterfaceIP "eth" }}') is None


def convert(run, consul):
    Path("consul.json").write_text(json.dumps({"server": False} | consul))
    imported = run("config", "import", "consul.json")
    assert imported.exit_code == 0, imported.output
    Path("shoal.toml").write_text(imported.stdout)
    return imported, run("config", "check", "--config", "shoal.toml", "--data-dir", "data")


@pytest.mark.slow
def test_unsupported_template_keeps_the_loopback_address_beside_it(run):
    imported, checked = convert(run, {"client_addr": "127.0.0.1 {{ if false }} 0.0.0.0 {{ end }}"})
    assert checked.exit_code == 0, checked.output
    written = tomllib.loads(imported.stdout)
    assert (written.get("consul_http"), written.get("dns")) == ("127.0.0.1:8500", "127.0.0.1:8600")
    assert "cannot evaluate" in imported.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tokens", "has_acls"),
    [({}, False), ({"agent": None, "default": ""}, False), ([{"agent": ""}], False), ({"agent": "a"}, True)],
)
def test_block_of_empty_tokens_does_not_turn_acls_on(run, tokens, has_acls):
    imported, _ = convert(run, {"acl": {"tokens": tokens}})
    assert ("acl" in tomllib.loads(imported.stdout)) == has_acls


@pytest.mark.slow
def test_json_in_an_hcl_file_may_have_trailing_commas(run):
    for name, exit_code in (("consul.json", 2), ("consul.hcl", 0)):  # as in Consul
        Path(name).write_text('{"retry_join": ["127.0.0.5",], "node_meta": {"a": "\\",}",\n},}')
        imported = run("config", "import", name)
        assert imported.exit_code == exit_code, imported.output
    written = tomllib.loads(imported.stdout)
    assert (written["join"], written["tags"]) == (["127.0.0.5:8301"], {"a": '",}'})


def some(**fields):
    """Return objects in which each field may be missing or null."""
    return st.fixed_dictionaries({}, optional={name: st.none() | values for name, values in fields.items()})


def one_of(*values):
    return st.sampled_from(values)


TEXT = st.text("aZ é\"\\#'=[", max_size=5).map("x{}x".format)
META = st.dictionaries(one_of("rack", "A-b"), st.none() | TEXT)
CHECK = some(notes=st.text(max_size=8), status=one_of("passing")).map({"ttl": "10s"}.__or__)
SERVICE = some(port=st.integers(1, 9), tags=st.lists(st.none() | TEXT, max_size=2), meta=META, check=CHECK)
CONSUL = some(
    node_name=one_of("Web-1", " n1 "),
    datacenter=one_of("dc1", "US-East"),
    log_level=one_of("WARN", "Err", "trace"),
    bind_addr=one_of("127.0.0.1", "0.0.0.0"),
    client_addr=one_of("127.0.0.1", "127.0.0.1 127.0.0.2", "0.0.0.0", "0.0.0.0 127.0.0.1"),
    ports=some(http=one_of(8501, 8502.0, 4646, -1), dns=one_of(8601, -1)),
    acl=some(enabled=st.booleans()),
    acl_token=st.just(""),
    domain=one_of("consul.", "Corp.Example."),
    node_meta=META,
    retry_join=st.lists(one_of("127.0.0.5", "127.0.0.6", "", None), max_size=3),
    service=SERVICE.map({"name": "web"}.__or__),
)


@pytest.mark.slow
@settings(suppress_health_check=list(HealthCheck))
@given(CONSUL)
@example({"acl": {"enabled": True}, "client_addr": "127.0.0.1 127.0.0.2"})
@example({"ports": {"http": 4646}, "datacenter": "US-East", "acl_token": None, "node_meta": {"rack": None}})
@example({"service": {"name": "web", "tags": [None], "meta": {"a": None}, "weights": {"passing": 1, "warning": None}}})
def test_import_is_valid_and_keeps_the_meaning(run, consul):
    imported, checked = convert(run, consul)
    assert checked.exit_code == 0, checked.output + imported.stdout
    assert "left out" not in imported.stderr
    config = load({"config": "shoal.toml"}, {}).config
    consul = {key: value for key, value in consul.items() if value is not None}

    def without_nulls(meta):
        return {key: value or "" for key, value in (meta or {}).items()}

    assert config.datacenter == consul.get("datacenter", "dc1").lower()
    assert config.name == consul.get("node_name", config.name).strip()
    assert config.acl == bool(consul.get("acl", {}).get("enabled"))
    assert config.tags == without_nulls(consul.get("node_meta"))
    assert set(config.join) == {f"{seed}:8301" for seed in consul.get("retry_join", ()) if seed}
    hosts = consul.get("client_addr", "127.0.0.1").split()
    hosts = ["0.0.0.0"] if "0.0.0.0" in hosts else hosts
    port = consul.get("ports", {}).get("http") or 8500
    assert list(config.addresses("consul_http")) == [(host, port) for host in hosts if port > 0]
    assert not (config.acl and config.dns)
    if wanted := consul.get("service"):
        (service,) = config.definitions.services
        assert (service.port, dict(service.meta)) == (wanted.get("port") or 0, without_nulls(wanted.get("meta")))
        assert list(service.tags) == [tag or "" for tag in wanted.get("tags") or ()]
        assert len(config.definitions.checks) == bool(wanted.get("check"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "consul",
    [
        {"client_addr": "192.0.2.77"},
        {"bind_addr": '{{ GetInterfaceIP "absent9" }}'},
        {"ports": {"http": 8600}},
        {"services": [{"name": f"s{number}"} for number in range(2_049)]},
        {"ports": {"https": 8501}, "cert_file": "/absent/a.pem", "key_file": "/absent/a.key"},
        {"enable_agent_tls_for_checks": True, "ca_file": "/absent/ca.pem"},
    ],
)
def test_import_says_why_the_check_would_fail(run, consul):
    imported, checked = convert(run, consul)
    assert tomllib.loads(imported.stdout)
    assert checked.exit_code == 2
    assert " ".join(checked.stderr.split()[-4:]) in " ".join(imported.stderr.split())


PUBLIC_AND_PRIVATE = {"lo": "127.0.0.1/8", "eth0": "8.0.0.1/24 2600::1/64", "eth1": "10.0.0.5/8", "off0": "10.9.0.1/16"}


def import_advertised(run, name, settings):
    Path(name).write_text(json.dumps(settings))
    imported = run("config", "import", name)
    Path("shoal.toml").write_text(imported.stdout)
    advertise = load({"config": "shoal.toml"}, {}).config.advertise
    return advertise and str(advertise), imported.stderr


@pytest.mark.parametrize(
    ("interfaces", "name", "settings", "expected"),
    [
        (PUBLIC_AND_PRIVATE, "consul.json", {}, "10.0.0.5:8301"),
        (PUBLIC_AND_PRIVATE, "consul.json", {"bind_addr": "0.0.0.0", "ports": {"serf_lan": 9}}, "10.0.0.5:9"),
        (PUBLIC_AND_PRIVATE, "consul.json", {"bind_addr": "[::]"}, "[2600::1]:8301"),
        (PUBLIC_AND_PRIVATE, "consul.json", {"bind_addr": "10.0.0.5", "serf_lan": "0.0.0.0"}, "10.0.0.5:8301"),
        (PUBLIC_AND_PRIVATE, "consul.json", {"advertise_addr": "8.0.0.1"}, "8.0.0.1:8301"),
        (PUBLIC_AND_PRIVATE, "serf.json", {}, "10.0.0.5:7946"),
        ({"eth0": "8.0.0.1/24 100.64.0.5/16"}, "consul.json", {}, "100.64.0.5:8301"),
        ({"eth1": "10.0.0.5/8"}, "consul.json", {}, "10.0.0.5:8301"),
        ({"eth0": "10.0.0.5/8"}, "consul.json", {}, None),
    ],
)
def test_host_keeps_its_advertised_address(run, monkeypatch, interfaces, name, settings, expected):
    fake_host(monkeypatch, Path("routes"), interfaces)
    assert import_advertised(run, name, {"node_name": "n1"} | settings)[0] == expected


@pytest.mark.parametrize(
    ("interfaces", "name"),
    [(INTERFACES, "consul.json"), ({"eth0": "8.0.0.1/24"}, "consul.json"), ({"eth0": "8.0.0.1/24"}, "serf.json")],
)
def test_import_says_when_it_cannot_tell_the_address(run, monkeypatch, interfaces, name):
    fake_host(monkeypatch, Path("routes"), interfaces)
    advertised, notes = import_advertised(run, name, {"node_name": "n1"})
    assert advertised is None
    assert "cannot tell" in notes


@pytest.mark.parametrize(
    ("addresses", "bind"),
    [("10.9.0.1/24 10.19.0.1/16", "10.19.0.1:8301"), ("10.9.0.1/24 fd00::5/64 fd00::6/48", "eth0:8301")],
)
def test_interface_with_several_addresses_gets_the_one_that_consul_chose(run, monkeypatch, addresses, bind):
    fake_host(monkeypatch, Path("routes"), {"lo": "127.0.0.1/8", "eth0": addresses})
    Path("consul.json").write_text(json.dumps({"bind_addr": '{{ GetInterfaceIP "eth0" }}'}))
    assert tomllib.loads(run("config", "import", "consul.json").stdout)["bind"] == bind


def test_reconnect_timeout_suggests_an_ephemeral_member(run, host):
    imported, _ = convert(run, {"advertise_reconnect_timeout": "10m"})
    assert "uncomment `ephemeral`" in " ".join(imported.stderr.split())
    assert tomllib.loads(imported.stdout).get("ephemeral") is None
    assert "ephemeral = true" in imported.stdout
