"""Wherever Shoal chooses among this machine's IPv6 addresses, it prefers one that will last."""

import json
from pathlib import Path

import pytest

from shoal import Config
from shoal.node.config.consul.sockaddr import expand, find_interface
from shoal.node.config.importer import import_files
from tests.shoal.cli.fake_host import fake_host
from tests.support.address_flags import DEPRECATED, FAILED, OPTIMISTIC, TEMPORARY, TENTATIVE, fake_address_flags

FIRST, SECOND, OTHER_NETWORK = "2600::a", "2600::b", "2601::c"


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Return a function that gives eth0 some addresses, in order and with their flags."""
    monkeypatch.chdir(tmp_path)

    def configure(flags):
        fake_host(monkeypatch, Path("routes"), {"eth0": " ".join(f"{address}/64" for address in flags)})
        fake_address_flags(monkeypatch, Path("if_inet6"), flags)

    return configure


def translate(name, settings):
    Path(name).write_text(json.dumps(settings))
    return import_files([Path(name)])[0]


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (TEMPORARY, 0, SECOND),
        (DEPRECATED, 0, SECOND),
        (TENTATIVE, 0, SECOND),
        (TENTATIVE | FAILED, 0, SECOND),
        (TEMPORARY, TENTATIVE | OPTIMISTIC, SECOND),
        (TEMPORARY | DEPRECATED, DEPRECATED, SECOND),
        (TENTATIVE | FAILED, TENTATIVE, SECOND),
        (0, 0, FIRST),
        (TEMPORARY, TEMPORARY, FIRST),
        (TEMPORARY, TENTATIVE, FIRST),
        (TEMPORARY, DEPRECATED, FIRST),
    ],
)
def test_interface_and_templates_prefer_a_stable_address(host, first, second, expected):
    host({FIRST: first, SECOND: second})
    config = Config.local(bind="eth0", advertise="eth0")
    assert (config.bind.host, config.advertise.host) == (expected, expected)
    for template in ("GetPublicIP", 'GetInterfaceIP "eth0"', 'GetAllInterfaces | sort "address" | attr "address"'):
        assert expand("{{ " + template + " }}") == [expected]


@pytest.mark.parametrize("content", [None, "unknown format\n"])
def test_first_address_is_chosen_without_flags(host, content):
    host({FIRST: TEMPORARY, SECOND: 0})
    Path("if_inet6").unlink()
    if content:
        Path("if_inet6").write_text(content)
    assert Config.local(bind="eth0").bind.host == FIRST


def test_temporary_address_is_no_candidate_for_an_import(host):
    host({FIRST: TEMPORARY, SECOND: 0})
    assert find_interface('{{ GetInterfaceIP "eth0" }}') == "eth0"
    consul = translate("consul.json", {"bind_addr": "[::]", "client_addr": '{{ GetInterfaceIPs "eth0" }}'})
    assert (consul.settings["advertise"], consul.settings["dns"]) == ("eth0:8301", f"[{SECOND}]:8600")
    assert FIRST not in consul.as_toml() + translate("serf.json", {"interface": "eth0"}).as_toml()


def test_deprecated_address_is_imported_only_on_request(host):
    """Operators deprecate a service's address so that outgoing connections do not use it."""
    host({OTHER_NETWORK: DEPRECATED, SECOND: 0})
    assert translate("consul.json", {"bind_addr": "[::]"}).settings["advertise"] == "eth0:8301"
    assert expand('{{ GetAllInterfaces | include "network" "2601::/64" | attr "address" }}') == [OTHER_NETWORK]
    assert expand('{{ GetInterfaceIPs "eth0" }}') == [OTHER_NETWORK, SECOND]
