"""A CA made by plain `openssl req -x509` is trusted even where Python defaults to strict checks, as 3.13 does."""

import ssl

import pytest
import trio
import trio.testing

from shoal.api.http.server import load_tls
from shoal.client.tls import trust
from shoal.node.transport.http import tls
from tests.support.certificate import Authority


@pytest.fixture(autouse=True)
def _strict_by_default(monkeypatch):
    create = ssl.create_default_context

    def create_strict(*args, **kwargs):
        context = create(*args, **kwargs)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_strict)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Return a CA, an unrelated CA, and a certificate and key issued by the first."""
    folder = tmp_path_factory.mktemp("tls")
    authority = Authority.make(folder / "ca")
    return authority.certificate, Authority.make(folder / "other").certificate, *authority.issue("n1")


async def handshake(client, server):
    near, far = trio.testing.memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.SSLStream(near, client, server_hostname="127.0.0.1").do_handshake)
        nursery.start_soon(trio.SSLStream(far, server, server_side=True).do_handshake)


@pytest.mark.parametrize("verifier", ["check", "ca_file", "client_certificate"])
async def test_only_the_given_authority_is_trusted(files, monkeypatch, verifier):
    authority, other, certificate, key = files

    def contexts(trusted):
        if verifier == "check":
            monkeypatch.setenv("SSL_CERT_FILE", str(trusted))
            return tls._make_context(True, ()), load_tls(certificate, key)
        if verifier == "ca_file":
            return trust(trusted), load_tls(certificate, key)
        client = trust(authority, certificate, key)
        client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
        return client, load_tls(certificate, key, trusted)

    await handshake(*contexts(authority))
    with pytest.raises(ExceptionGroup) as failed:
        await handshake(*contexts(other))
    assert isinstance(failed.value.exceptions[0].__cause__, ssl.SSLCertVerificationError)
