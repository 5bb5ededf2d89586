"""What a join token passes on in a cluster with a CA."""

import json
from pathlib import Path

import pytest

from shoal.node.config.config import Config
from shoal.node.config.inherited import inherit_settings, share_settings
from shoal.protocol.address import Address

CA = "the CA's certificate"
LISTENERS = {"acl": True, "http": "0.0.0.0:4646", "dns": "127.0.0.1:8600,172.17.0.1:53", "consul_http": "0.0.0.0:8500"}
ISSUER = Config.lan(http_tls_ca="/etc/shoal/ca.pem", loopback_plaintext=True, loopback_reads=True, **LISTENERS)


def test_a_new_host_gets_tls_and_the_loopback_listeners_and_passes_them_on():
    host = inherit_settings(Config.lan(), share_settings(ISSUER, CA))
    assert (host.uses_automatic_tls, host.loopback_plaintext, host.loopback_reads) == (True, True, True)
    assert host.http == Address("0.0.0.0", 4646)
    assert host.addresses("dns") == (Address("127.0.0.1", 8600),)
    assert host.addresses("consul_http") == (Address("127.0.0.1", 8500),)
    assert inherit_settings(Config.lan(), share_settings(host, CA)) == host


def test_without_a_ca_no_further_listener_is_passed_on():
    host = inherit_settings(Config.lan(), share_settings(Config.lan(**LISTENERS)))
    assert (host.dns, host.consul_http, host.uses_tls) == (None, None, False)


def test_older_releases_are_told_that_the_issuer_uses_tls():
    assert json.loads(share_settings(ISSUER, CA))["uses_tls"] is True


@pytest.mark.parametrize("client_ca", [None, "clients.pem"])
def test_a_hosts_own_tls_settings_win(client_ca):
    own = Config.lan(http_tls_cert="tls.crt", http_tls_key="tls.key", http_tls_client_ca=client_ca)
    host = inherit_settings(own, share_settings(ISSUER, CA))
    assert (host.http_tls_cert, host.uses_automatic_tls) == (Path("tls.crt"), False)
    assert host.loopback_plaintext is (client_ca is None)


def test_a_host_with_http_off_gets_no_other_http_listener():
    assert not inherit_settings(Config.lan(http="off"), share_settings(ISSUER, CA)).serves_http


def test_a_host_stays_on_loopback_unless_it_requires_client_certificates_like_its_issuer():
    shared = share_settings(ISSUER.replace(http_tls_client_ca="clients.pem"), CA)
    assert inherit_settings(Config.lan(), shared).http == Config.lan().http
    joiner = Config.lan(join_token_file="join.token", http_tls_client_ca="clients.pem")
    assert inherit_settings(joiner, shared).http == ISSUER.http
