"""HTTPS of a real process: which certificates are served and asked for, what a client reads, and reloads at SIGHUP."""

import shutil
import signal
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from shoal.client import Client, ClientError
from shoal.simulations.processes.agent_process import AgentProcess
from tests.support.certificate import Authority, make_certificate
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

DAY_S = 86_400.0


def _served(agent: AgentProcess) -> str:
    """Return the certificate that the agent serves, as PEM."""
    host, port = agent.url.removeprefix("https://").rsplit(":", 1)
    return ssl.get_server_certificate((host, int(port)), timeout=10)


def _metric(agent: AgentProcess, name: str) -> float:
    """Return a figure of /metrics; any certificate will do."""
    trusting = ssl.create_default_context()
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    lines = request(agent.url, "GET", "/metrics", timeout_s=10, tls=trusting).text.splitlines()
    return next(float(line.rpartition(" ")[2]) for line in lines if line.startswith(f"{name} "))


def test_certificate_is_reloaded_at_sighup(tmp_path: Path) -> None:
    """SIGHUP loads new files. A key that does not fit its certificate is logged, and the old pair stays in use."""
    certificate, key = make_certificate(tmp_path)
    agent = AgentProcess(
        "n1", tmp_path, ("--profile", "local", "--http-tls-cert", str(certificate), "--http-tls-key", str(key)),
        is_forked=False,  # a separate program, which loads OpenSSL late
    )  # fmt: skip
    try:
        agent.start()
        assert agent.url.startswith("https://")
        assert 0 < _metric(agent, "shoal_certificate_expires_seconds") <= 2 * DAY_S
        first = certificate.read_text()
        assert _served(agent).strip() == first.strip()

        make_certificate(tmp_path)
        second = certificate.read_text()
        assert second != first
        assert _served(agent).strip() == first.strip()
        agent.send_signal(signal.SIGHUP)
        wait_until("the new certificate is served", lambda: _served(agent).strip() == second.strip())

        certificate.write_text(first)  # the key of another certificate
        agent.send_signal(signal.SIGHUP)
        wait_until("it logs the error", lambda: "the configuration is unchanged: TLS" in agent.messages())
        wait_until("it is a metric", lambda: _metric(agent, "shoal_config_reloaded") == 0)
        assert _served(agent).strip() == second.strip()
        assert not agent.ended
    finally:
        agent.kill()


# --- both sides show certificates ---------------------------------------------------------------


@dataclass(frozen=True)
class Certificates:
    """Two authorities with what they issued, and an agent that trusts clients of the first."""

    own: Authority
    other: Authority
    agent: AgentProcess

    def serve(self, name: str, client_ca: Path | None = None) -> None:
        """Have the agent serve a certificate of the first authority, and reload its files."""
        folder, served = self.own.folder, self.agent.directory
        shutil.copy(folder / f"{name}.pem", served / "cert.pem")
        shutil.copy(folder / f"{name}.key", served / "key.pem")
        shutil.copy(client_ca or self.own.certificate, served / "clients.pem")
        reloaded = self.agent.messages().count("configuration reloaded")
        self.agent.send_signal(signal.SIGHUP)
        wait_until("it is reloaded", lambda: self.agent.messages().count("configuration reloaded") > reloaded)

    def read_name(self, ca: str, client: str) -> str:
        """Ask the agent who it is, as the client of a certificate; return its id, or the error's sentence."""
        files = {path.name: path for authority in (self.own, self.other) for path in authority.folder.iterdir()}
        cert, key = (files[f"{client}.pem"], files[f"{client}.key"]) if client else (None, None)
        authority = {"own": self.own.certificate, "other": self.other.certificate, "": None}[ca]
        try:
            return Client(self.agent.url, ca_file=authority, client_cert=cert, client_key=key).identity()["peer_id"]
        except ClientError as error:
            return str(error).replace(self.agent.url, "URL")


@pytest.fixture(scope="module", params=["1.2", "1.3"])
def certificates(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Certificates]:
    """Run an agent that asks for client certificates; clients of TLS 1.3 and 1.2 are refused in different ways."""
    folder = tmp_path_factory.mktemp("tls")
    own, other = Authority.make(folder / "own"), Authority.make(folder / "other")
    for name, names, days in (
        ("server", "IP:127.0.0.1", 2),
        ("elsewhere", "DNS:n1.example", 2),
        ("stale", "IP:127.0.0.1", 0),
        ("client", "DNS:me", 2),
        ("expired", "DNS:me", 0),
    ):
        own.issue(name, names, days)
    other.issue("stranger", "DNS:me")
    for source, target in (("server.pem", "cert.pem"), ("server.key", "key.pem"), ("ca.pem", "clients.pem")):
        shutil.copy(own.folder / source, folder / target)
    options = ("--http-tls-cert", "cert.pem", "--http-tls-key", "key.pem", "--http-tls-client-ca", "clients.pem")
    agent = AgentProcess("n1", folder, ("--profile", "local", *(
        str(folder / word) if word.endswith(".pem") else word for word in options
    )))  # fmt: skip
    with pytest.MonkeyPatch.context() as patched:
        if request.param == "1.2":
            make = ssl.create_default_context

            def make_older(*arguments: object, **keywords: object) -> ssl.SSLContext:
                context = make(*arguments, **keywords)  # type: ignore[arg-type]
                context.maximum_version = ssl.TLSVersion.TLSv1_2
                return context

            patched.setattr(ssl, "create_default_context", make_older)
        try:
            agent.start()
            yield Certificates(own, other, agent)
        finally:
            agent.kill()


@pytest.mark.parametrize(
    ("served", "ca", "client", "sentence"),
    [
        ("server", "own", "client", ""),
        ("server", "own", "", "URL requires a client certificate: pass one with --client-cert FILE"),
        (
            "server",
            "own",
            "stranger",
            "URL rejected the client certificate: it is signed by a CA that the agent does not",
        ),
        ("server", "own", "expired", "URL rejected the client certificate: it has expired"),
        ("server", "", "client", "the certificate of URL is signed by an untrusted CA"),
        ("server", "other", "client", "the certificate of URL is signed by an untrusted CA"),
        ("elsewhere", "own", "client", "the certificate of URL does not match the host name"),
        ("stale", "own", "client", "the certificate of URL has expired"),
    ],
)
def test_bad_server_or_client_certificate_is_reported_in_one_line(
    certificates: Certificates, served: str, ca: str, client: str, sentence: str
) -> None:
    certificates.serve(served)
    found = certificates.read_name(ca, client)
    assert found.startswith(sentence or certificates.agent.id)
    assert "\n" not in found


def test_client_authority_is_reloaded_at_sighup(certificates: Certificates) -> None:
    certificates.serve("server", certificates.other.certificate)
    assert certificates.read_name("own", "stranger") == certificates.agent.id
    assert "rejected the client certificate" in certificates.read_name("own", "client")
    certificates.serve("server")
    assert certificates.read_name("own", "client") == certificates.agent.id


def test_minimum_tls_version_refuses_older_clients(tmp_path: Path) -> None:
    certificate, key = make_certificate(tmp_path)
    files = ("--http-tls-cert", str(certificate), "--http-tls-key", str(key), "--http-tls-min-version", "1.3")
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", *files))
    try:
        agent.start()
        context = ssl.create_default_context(cafile=certificate)
        assert request(agent.url, "GET", "/livez", timeout_s=10, tls=context).status == 200
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        with pytest.raises(OSError, match=r"(?i)alert protocol version"):
            request(agent.url, "GET", "/livez", timeout_s=10, tls=context)
    finally:
        agent.kill()
