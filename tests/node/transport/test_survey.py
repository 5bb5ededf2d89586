"""Which of the machine's addresses can be advertised."""

from types import SimpleNamespace

import psutil
import pytest

from shoal.node.transport import survey
from shoal.protocol.address import Address

HOME, DEFAULT = "10.0.0.5", "192.168.1.5"


@pytest.mark.parametrize("label", ["eth0", "eth0:1"])
@pytest.mark.parametrize("is_up", [True, False])
def test_an_address_is_usable_only_while_its_interface_is_up(monkeypatch, label, is_up):
    monkeypatch.setattr(survey, "is_own_host", (HOME, DEFAULT).__contains__)
    monkeypatch.setattr(survey, "default_route_host", lambda _: DEFAULT)
    monkeypatch.setattr(survey, "source_host", lambda host: host)
    # Linux lists an address under its label, but has statistics only for interfaces.
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: {label: [SimpleNamespace(address=HOME, netmask="255.0.0.0")]})
    monkeypatch.setattr(psutil, "net_if_stats", lambda: {"eth0": SimpleNamespace(isup=is_up)})
    assert survey.survey(Address("0.0.0.0", 7946), HOME, (), ()).has_lasting(HOME) == is_up
