"""`shoal config import` names every address that a template could select, and the one that it chose."""

import json
import re
import tomllib
from pathlib import Path

import pytest

from shoal.node.config.importer import import_files
from tests.shoal.cli.fake_host import VIA_ETH0, fake_host

INTERFACES = {
    "lo": "127.0.0.1/8",
    "eth0": "10.9.0.1/24 10.19.0.1/16",
    "wg0": "100.64.0.1/24",
    "wan0": "8.0.0.1/24 2600::1/64",
}
ROUTES = VIA_ETH0 + "wg0 00000000 00000000 0001 0 0 50 00000000\n"
ETH0 = {"10.9.0.1", "10.19.0.1"}
PRIVATE = ETH0 | {"100.64.0.1"}
PUBLIC = {"8.0.0.1", "2600::1"}
PRIVATE_IP = "{{ GetPrivateIP }}"
ADDRESS = re.compile(r"\d+(?:\.\d+){3}|\d+::\d+")


@pytest.fixture(autouse=True)
def host(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fake_host(monkeypatch, Path("routes"), INTERFACES, ROUTES)


def choices(settings, name="consul.json"):
    """Return the candidates, the chosen addresses and the setting to change, from each note that has them."""
    Path(name).write_text(json.dumps(settings))
    result, _ = import_files([Path(name)])
    found = []
    for note in result.notes:
        if parts := re.search(r"candidates(.*)chose(.*)`(\w+)`", note):
            candidates = set(ADDRESS.findall(parts[1]))
            chosen = set(ADDRESS.findall(parts[2]))
            found.append((candidates, chosen, parts[3]))
    return found


@pytest.mark.parametrize(
    ("pipeline", "candidates", "chosen"),
    [
        ('GetAllInterfaces | include "rfc" "6598|1918" | attr "address"', PRIVATE, "10.9.0.1"),
        ("GetPrivateIP", PRIVATE, "100.64.0.1"),
        ("GetPublicIP", PUBLIC, "8.0.0.1"),
        ('GetInterfaceIP "eth0"', ETH0, "10.19.0.1"),
        ('GetInterfaceIP "wan0"', PUBLIC, "8.0.0.1"),
        ('GetPrivateInterfaces | sort "address" | limit 1 | join "address" " "', PRIVATE, "10.9.0.1"),
        ('GetPrivateInterfaces | offset 2 | attr "address"', PRIVATE, "10.9.0.1"),
        ('GetPrivateInterfaces | limit 2 | exclude "name" "wg0" | attr "address"', ETH0, "10.19.0.1"),
        ('GetDefaultInterfaces | attr "address"', PRIVATE, "100.64.0.1"),
        ('GetDefaultInterfaces | include "rfc" "1918" | attr "address"', ETH0, ""),
        ('GetPublicInterfaces | sort "size" | attr "address"', PUBLIC, ""),
        ("GetPrivateIPs", PRIVATE, ""),
    ],
)
def test_each_form_names_its_candidates(pipeline, candidates, chosen):
    assert choices({"bind_addr": "{{ " + pipeline + " }}"}) == [(candidates, set(chosen.split()), "bind")]


@pytest.mark.parametrize(
    ("settings", "keys"),
    [
        ({"serf_lan": PRIVATE_IP}, ["bind"]),
        ({"advertise_addr": PRIVATE_IP}, ["advertise"]),
        ({"bind_addr": PRIVATE_IP, "serf_lan": "0.0.0.0"}, ["advertise"]),
        ({"client_addr": "127.0.0.1 " + PRIVATE_IP}, ["consul_http", "dns"]),
        ({"addresses": {"http": PRIVATE_IP}}, ["consul_http"]),
        ({"addresses": {"dns": PRIVATE_IP}}, ["dns"]),
        (
            {"addresses": {"https": PRIVATE_IP}, "ports": {"https": 8501}, "cert_file": "a", "key_file": "b"},
            ["consul_http"],
        ),
        ({"recursors": [PRIVATE_IP + ":53"]}, ["dns_recursors"]),
    ],
)
def test_each_key_names_its_candidates(settings, keys):
    assert choices(settings) == [(PRIVATE, {"100.64.0.1"}, key) for key in keys]


@pytest.mark.parametrize("key", ["retry_join", "start_join"])
def test_seed_that_is_left_out_names_its_candidates(key):
    assert choices({key: [PRIVATE_IP]}) == [(PRIVATE, set(), "join")]


def test_default_address_of_serf_names_its_candidates():
    assert choices({"node_name": "n1"}, "serf.json") == [(PRIVATE, {"100.64.0.1"}, "advertise")]


@pytest.mark.parametrize(("interface", "found"), [("eth0", [(ETH0, {"10.9.0.1"}, "bind")]), ("wg0", []), ("eth", [])])
def test_interface_of_serf_names_its_candidates(interface, found):
    assert choices({"interface": interface}, "serf.json") == found


def test_template_that_is_left_out_is_not_called_replaced():
    Path("consul.json").write_text(json.dumps({"bind_addr": '{{ GetInterfaceIPs "eth0" }}'}))
    result, _ = import_files([Path("consul.json")])
    assert result.settings["bind"].startswith("127.0.0.1:")
    assert not any("replaced" in note for note in result.notes)


def test_each_template_of_a_value_has_a_note():
    found = choices({"addresses": {"dns": "{{ GetPrivateIPs }} {{ GetPublicIP }}"}})
    assert found == [(PRIVATE, PRIVATE, "dns"), (PUBLIC, {"8.0.0.1"}, "dns")]


def test_single_candidate_has_no_note():
    overlapping = '{{ GetAllInterfaces | include "network" "100.0.0.0/8|100.64.0.0/10" | attr "address" }}'
    assert choices({"bind_addr": overlapping, "client_addr": '{{ GetInterfaceIP "wg0" }}'}) == []


@pytest.mark.slow
@pytest.mark.parametrize("stages", ['limit 1 | sort "port"', 'offset 9 | include "size" "24"'])
def test_unsupported_stage_without_effect_still_imports(run, stages):
    text = "127.0.0.2 {{ GetPrivateInterfaces | " + stages + ' | attr "address" }}'
    Path("consul.json").write_text(json.dumps({"client_addr": text}))
    assert "127.0.0.2:8600" in tomllib.loads(run("config", "import", "consul.json").stdout)["dns"]
