"""Checks and webhooks reach the servers that OpenSSL 3.0's defaults reach, whichever Python runs them."""

import ssl

import pytest

from shoal.node.services.checks.runner import perform
from shoal.node.transport.http.fetch import Fetch
from shoal.node.transport.http.tls import SYSTEM_TLS
from shoal.node.transport.http.url import Url
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.tls_service import KINDS, serving_tls
from tests.support.programs import run

pytestmark = pytest.mark.slow

SUITES = ["ECDHE-RSA-AES128-SHA", "AES128-SHA", "AES256-GCM-SHA384", "DHE-RSA-AES256-SHA", "DHE-RSA-CHACHA20-POLY1305"]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Return a folder with an RSA certificate, its key and Diffie-Hellman parameters."""
    made = tmp_path_factory.mktemp("rsa")
    subject = ("-subj", "/CN=old", "-addext", "subjectAltName=IP:127.0.0.1")
    files = ("-keyout", made / "key", "-out", made / "cert")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, *files, check=True)
    group = ("-algorithm", "DH", "-pkeyopt", "group:ffdhe2048")
    run("openssl", "genpkey", "-genparam", *group, "-out", made / "dh", check=True)
    return made


@pytest.fixture
def files(folder, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(folder / "cert"))
    monkeypatch.setattr(SYSTEM_TLS, "_contexts", {})
    return folder / "cert", folder / "key"


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("suite", SUITES)
async def test_server_with_one_suite(kind, suite, folder, files):
    async with serving_tls(kind, files) as service:
        service.context.maximum_version = ssl.TLSVersion.TLSv1_2
        service.context.set_ciphers(suite)
        service.context.load_dh_params(folder / "dh")
        for skip_verify in (False, True):
            result = await perform(service.check(tls_skip_verify=skip_verify))
            assert result.status is CheckStatus.PASSING, result.output
        if kind == "http":
            webhook = Fetch("POST", Url.parse(service.check().http), [], b"{}", "Shoal")
            assert (await webhook.run(20, print)).status == 204


@pytest.mark.parametrize("suite", ["AECDH-AES128-SHA", "ECDHE-RSA-NULL-SHA"])
async def test_suites_without_authentication_or_encryption_are_rejected(suite, files):
    async with serving_tls("tcp", files) as service:
        service.context.set_ciphers(f"{suite}:@SECLEVEL=0")
        assert (await perform(service.check(tls_skip_verify=True))).status is CheckStatus.CRITICAL


@pytest.mark.parametrize("group", ["ffdhe4096", "P-521", "X448", "X25519MLKEM768"])
async def test_server_with_one_group(group, files):
    if "MLKEM" in group and ssl.OPENSSL_VERSION_INFO < (3, 5):
        pytest.skip("this OpenSSL has no post-quantum groups")
    async with serving_tls("http", files) as service:
        service.context.set_groups(group)
        result = await perform(service.check())
    assert result.status is CheckStatus.PASSING, result.output


async def test_client_hello_fits_in_one_packet(files):
    """Some servers and firewalls reject one that does not."""
    sent = ssl.MemoryBIO()
    client = (await SYSTEM_TLS.context((), verify=True)).wrap_bio(ssl.MemoryBIO(), sent, server_hostname="web.internal")
    with pytest.raises(ssl.SSLWantReadError):
        client.do_handshake()
    assert sent.pending < 1_200
