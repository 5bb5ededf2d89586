"""--bind and --advertise with an interface name."""

import socket
from types import SimpleNamespace

import psutil
import pytest

from shoal import Config
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest


def test_loopback_interface():
    (name,) = {"lo", "lo0"} & {name for _, name in socket.if_nameindex()}
    config = Config.local(bind=f"{name}:7000", advertise=name)
    assert (config.bind, config.advertise) == (Address("127.0.0.1", 7000), Address("127.0.0.1", 0))


@pytest.mark.parametrize(
    ("name", "host"), [("dual", "10.0.0.1"), ("six", "fd00::2"), ("local", None), ("down", None), ("unknown", None)]
)
def test_choice_of_address(monkeypatch, name, host):
    hosts = {"dual": "fd00::1 169.254.0.1 10.0.0.1 10.0.0.2", "six": "fe80::1%six fd00::2", "local": "fe80::2"}
    entries = {
        one: [
            SimpleNamespace(family=socket.AF_INET6 if ":" in ip else socket.AF_INET, address=ip) for ip in ips.split()
        ]
        for one, ips in hosts.items()
    }
    entries["down"] = [SimpleNamespace(family=psutil.AF_LINK, address="02:00:00:00:00:01")]
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: entries)
    if host is None:
        with pytest.raises(InvalidRequest, match=name):
            Config.local(bind=name)
    else:
        assert Config.local(bind=name).bind == Address(host, 7946)


def test_interface_alias_with_a_port(monkeypatch):
    entries = {"eth0:1": [SimpleNamespace(family=socket.AF_INET, address="10.0.0.1")]}
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: entries)
    assert Config.local(bind="eth0:1:7000").bind == Address("10.0.0.1", 7000)
    with pytest.raises(InvalidRequest, match="eth0:2"):
        Config.local(bind="eth0:2:7000")
