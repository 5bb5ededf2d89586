"""Neither the listeners in a request nor the certificates that they present can crash a signer."""

import ssl

import pytest

from shoal.node.tls.request import is_certifiable
from shoal.node.tls.x509 import HostKey, Issuer, Subject, create_authority
from shoal.protocol.address import parse_address

NOW = 1_800_000_000.0
SUBJECT = Subject("n2", "dc1", "192.0.2.2")


@pytest.mark.parametrize("zone", ["eth0", "a..b", "x" * 64, "x.example.com"])
def test_an_address_with_a_zone_is_not_certifiable(zone):
    assert is_certifiable(parse_address("[2001:db8::1]:4646"))
    assert not is_certifiable(parse_address(f"[2001:db8::1%{zone}]:4646"))


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
def test_a_damaged_certificate_is_not_confirmed():
    ca, key = create_authority(("consul",), NOW)
    issuer = Issuer(ca, key)
    der = ssl.PEM_cert_to_DER_cert(issuer.issue(HostKey().public, SUBJECT, (), NOW))
    assert issuer.has_issued(der, SUBJECT, NOW)
    signature_size_max = 80
    for position in range(len(der) - signature_size_max):
        damaged = bytearray(der)
        damaged[position] ^= 3
        assert not issuer.has_issued(bytes(damaged), SUBJECT, NOW)
