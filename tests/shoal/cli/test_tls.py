"""HTTPS and HTTP mixed up, and certificates that this machine does not trust."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent, serve, three_members
from tests.support.certificate import make_certificate


@contextmanager
def _serve_tls(folder: Path, names: str, *, asks_clients: bool = False) -> Iterator[tuple[str, str]]:
    """Serve a member list over TLS, optionally requiring a client certificate. Yield the URL and certificate."""
    certificate, key = make_certificate(folder, names)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    if asks_clients:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(certificate)
    with serve(context) as agent:
        agent.answer("GET /v1/cluster/members", three_members())
        yield agent.url, str(certificate)


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, str]]:
    """Serve with a certificate for the requested address."""
    with _serve_tls(tmp_path_factory.mktemp("secure"), "IP:127.0.0.1") as served:
        yield served


@pytest.mark.slow
def test_private_ca_requires_a_ca_file(run: Run, secure: tuple[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    url, certificate = secure
    refused = run("members", "--http", url)
    assert refused.exit_code == 1
    assert refused.stderr == (
        f"shoal: the certificate of {url} is signed by an untrusted CA: pass the "
        "CA certificate with --ca-file FILE or SHOAL_CA_FILE\n"
    )
    assert "n2" in run("members", "--http", url, "--ca-file", certificate).stdout
    monkeypatch.setenv("SHOAL_CA_FILE", certificate)
    assert "n2" in run("members", "--http", url).stdout


def test_tls_wrong_scheme_is_rejected(run: Run, secure: tuple[str, str], agent: FakeAgent) -> None:
    url, _ = secure
    plain = url.replace("https", "http")
    assert run("members", "--http", plain).stderr == f"shoal: {plain} speaks TLS: use https:// instead of http://\n"
    wrong = agent.url.replace("http", "https")
    assert run("members", "--http", wrong).stderr == (
        f"shoal: {wrong} does not speak TLS: use http:// instead of https://\n"
    )


def test_tls_certificate_for_another_name_is_rejected(run: Run, tmp_path: Path) -> None:
    with _serve_tls(tmp_path, "DNS:n1.example") as (url, certificate):
        result = run("members", "--http", url, "--ca-file", certificate)
    assert result.exit_code == 1
    assert "does not match the host name: connect with a name that it lists" in result.stderr


@pytest.mark.slow
def test_client_certificate_is_presented(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with _serve_tls(tmp_path, "IP:127.0.0.1", asks_clients=True) as (url, certificate):
        monkeypatch.setenv("SHOAL_CA_FILE", certificate)
        key = str(tmp_path / "key.pem")
        assert run("members", "--http", url).exit_code == 1
        assert "n2" in run("members", "--http", url, "--client-cert", certificate, "--client-key", key).stdout
        both = tmp_path / "both.pem"
        both.write_text(Path(certificate).read_text() + Path(key).read_text())
        both.chmod(0o600)
        assert "n2" in run("members", "--http", url, "--client-cert", str(both)).stdout
        monkeypatch.setenv("SHOAL_CLIENT_CERT", certificate)
        monkeypatch.setenv("SHOAL_CLIENT_KEY", key)
        assert "n2" in run("members", "--http", url).stdout


def test_client_key_requires_a_certificate(run: Run, secure: tuple[str, str]) -> None:
    result = run("members", "--http", secure[0], "--client-key", "key.pem")
    assert result.stderr == "shoal: --client-key requires --client-cert\n"
