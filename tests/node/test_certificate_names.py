"""Every valid name gives a certificate that a strict verifier accepts."""

from datetime import UTC, datetime
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store
from hypothesis import example, given
from hypothesis import strategies as st

from shoal.node.tls.x509 import HostKey, Issuer, Subject, create_authority

NOW = 1_800_000_000.0
CA, KEY = create_authority(("consul",), NOW)


def verify(subject, name):
    issued = Issuer(CA, KEY).issue(HostKey().public, subject, ("consul",), NOW)
    policy = PolicyBuilder().store(Store([x509.load_pem_x509_certificate(CA.encode())]))
    verifier = policy.time(datetime.fromtimestamp(NOW, UTC)).build_server_verifier(name)
    return verifier.verify(x509.load_pem_x509_certificate(issued.encode()), [])


@pytest.mark.slow
@given(st.text("aZ9._-", max_size=63).map("n".__add__), st.text("aZ9_-", min_size=1, max_size=64))
@example("web_1", "dc1")
@example("web-", "dc1")
@example("web", "us_east")
@example("n" * 64, "dc1")
def test_certificate_verifies_by_address(name, datacenter):
    assert verify(Subject(name, datacenter, "192.0.2.2"), x509.IPAddress(ip_address("192.0.2.2")))


def test_host_name_stays_when_only_the_datacenter_is_no_dns_label():
    assert verify(Subject("Web-1.a", "us_east", "192.0.2.2"), x509.DNSName("web-1.a.node.consul"))
