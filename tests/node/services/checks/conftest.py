"""A certificate for checks over TLS, and an environment without proxies or Docker."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.node.transport.http import tls
from tests.support.certificate import NEW_KEY
from tests.support.programs import run


@pytest.fixture(autouse=True)
def _cheap_tls_contexts(no_authority_bundle: None) -> None:
    """These tests create many."""


@pytest.fixture(autouse=True)
def _no_proxy_from_the_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.lower(), raising=False)


@pytest.fixture(autouse=True)
def _no_docker_of_the_machine(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path_factory.getbasetemp()}/no-docker")


@pytest.fixture
def certificate(tmp_path: Path) -> Iterator[tuple[Path, Path]]:
    """Create a certificate for 127.0.0.1 and check.internal that no authority has signed."""
    cert, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    subject = ("-subj", "/CN=check", "-addext", "subjectAltName=IP:127.0.0.1,DNS:check.internal")
    files = ("-keyout", str(key), "-out", str(cert))
    run("openssl", "req", "-x509", *NEW_KEY, "-days", "2", *subject, *files, check=True)
    tls.SYSTEM_TLS._contexts.clear()
    yield cert, key
    tls.SYSTEM_TLS._contexts.clear()
