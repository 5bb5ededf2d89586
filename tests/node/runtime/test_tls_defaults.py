"""TLS does not depend on the defaults of the interpreter's build."""

import ssl

import pytest

from shoal.node.runtime.sockets import tls_context
from shoal.node.transport.http.tls import _make_context


@pytest.fixture(autouse=True)
def lax_build(monkeypatch):
    """Start every context as a Python does that follows a permissive openssl.cnf."""
    create = ssl.SSLContext.__new__

    def create_lax(cls, *args, **kwargs):
        context = create(cls, *args, **kwargs)
        context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
        context.set_ciphers("ALL:@SECLEVEL=0")
        return context

    monkeypatch.setattr(ssl.SSLContext, "__new__", create_lax)


def test_a_listener_accepts_only_forward_secrecy_and_no_renegotiation():
    context = tls_context(is_server=True)
    assert {cipher["kea"] for cipher in context.get_ciphers()} == {"kx-ecdhe", "kx-any"}  # the latter is TLS 1.3
    assert all(cipher["auth"] != "auth-null" for cipher in context.get_ciphers())
    assert context.security_level == 2
    assert context.options & ssl.OP_NO_RENEGOTIATION


def test_clients_require_tls_1_2():
    for context in (tls_context(), _make_context(False, ())):
        assert context.minimum_version == ssl.TLSVersion.TLSv1_2
