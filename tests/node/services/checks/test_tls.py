"""Which certificates the checks of each kind accept."""

import pytest

from shoal.node.services.checks import grpc, tcp
from shoal.node.services.checks.runner import perform
from shoal.node.transport.http import fetch, tls
from shoal.node.transport.http.dial import dial
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.tls_service import KINDS, serving_tls
from tests.support.certificate import Authority

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("kind", KINDS)]


@pytest.fixture
def root(tmp_path, monkeypatch):
    """Return a CA that the system trusts."""
    authority = Authority.make(tmp_path / "root")
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.certificate))
    monkeypatch.setattr(tls.SYSTEM_TLS, "_contexts", {})
    return authority


async def test_name_may_end_with_a_dot(kind, root, monkeypatch):
    """The lookup keeps the dot, which turns off the search domains. SNI must not have it (RFC 6066, section 3)."""
    dialed = []

    async def dial_loopback(address):
        host, _, port = address.partition(":")
        dialed.append(host)
        return await dial(f"127.0.0.1:{port}")

    for module in (fetch, tcp, grpc):
        monkeypatch.setattr(module, "dial", dial_loopback)
    async with serving_tls(kind, root.issue("web", "DNS:web.internal")) as service:
        for check in (service.check("web.internal."), service.check(tls_server_name="web.internal.")):
            result = await perform(check)
            assert result.status is CheckStatus.PASSING, result.output
        assert service.server_names == ["web.internal"] * 2
        for name in ("db.internal.", "web.internal..", "."):
            assert (await perform(service.check(tls_server_name=name))).status is CheckStatus.CRITICAL
    assert dialed[0] == "web.internal."


async def test_intermediate_ca_is_trusted_without_its_root(kind, root, tmp_path, monkeypatch):
    trusted, sibling = root.delegate(tmp_path / "trusted"), root.delegate(tmp_path / "sibling")
    monkeypatch.setenv("SSL_CERT_FILE", str(trusted.certificate))
    for issuer, status in ((trusted, CheckStatus.PASSING), (sibling, CheckStatus.CRITICAL)):
        async with serving_tls(kind, issuer.issue("web")) as service:
            result = await perform(service.check())
        assert result.status is status, result.output
