"""Network interfaces for `shoal config import`, whose result depends on them."""

from ipaddress import ip_interface
from socket import AF_INET, AF_INET6
from types import SimpleNamespace

from shoal.node.config.consul import host_addresses

ONE_INTERFACE = {"lo": "127.0.0.1/8", "eth0": "192.168.1.5/24"}
VIA_ETH0 = "Iface Destination Gateway Flags RefCnt Use Metric Mask\neth0 00000000 0101A8C0 0003 0 0 100 00000000\n"


def fake_host(monkeypatch, routes_file, interfaces=ONE_INTERFACE, routes=VIA_ETH0):
    """Replace this machine's interfaces and routes. `off0` is down."""

    def entry(text):
        one = ip_interface(text)
        family = AF_INET6 if ":" in text else AF_INET
        return SimpleNamespace(family=family, address=str(one.ip), netmask=str(one.netmask))

    flags = dict.fromkeys(interfaces, "up") | {"lo": "up,loopback", "off0": ""}
    addresses = {name: list(map(entry, texts.split())) for name, texts in interfaces.items()}
    monkeypatch.setattr("psutil.net_if_addrs", lambda: addresses)
    monkeypatch.setattr("psutil.net_if_stats", lambda: {name: SimpleNamespace(flags=flags[name]) for name in flags})
    monkeypatch.setattr(host_addresses, "ROUTES", routes_file)
    routes_file.write_text(routes)
