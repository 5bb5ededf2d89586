"""Finds the name under which Prometheus can verify agents that share one certificate.

Prometheus scrapes each agent at its IP address. A pod gets a new address at every start, so its certificate lists only
the names of the Services. Prometheus must then be told to expect one of those names instead.
"""

import ssl
from urllib.parse import urlsplit

from cryptography import x509

from shoal.monitoring.discovery import PROBE_TIMEOUT_S
from shoal.monitoring.survey import Survey
from shoal.protocol.address import split_host_port


def find_shared_name(survey: Survey, url: str) -> str:
    """Return the first discovery name in the certificate of the agent at a URL, or an empty string.

    It is also empty if the certificate lists an agent's address. Each agent then has its own, and verifying the
    address keeps one agent from posing as another.
    """
    if survey.tls is None or survey.tls.server_name or not survey.lasting:
        return ""
    listed = _fetch_names(url)
    hosts = {split_host_port(agent.address)[0] for agent in survey.agents}
    if any(str(address) in hosts for address in listed.get_values_for_type(x509.IPAddress)):
        return ""
    patterns = {pattern.lower() for pattern in listed.get_values_for_type(x509.DNSName)}
    for lasting in survey.lasting:
        exact = lasting.host.lower().removesuffix(".")
        wildcard = f"*.{exact.partition('.')[2]}"
        if patterns & {exact, wildcard}:
            return exact
    return ""


def _fetch_names(url: str) -> x509.SubjectAlternativeName:
    """Return the names in a server's certificate, if it has any. Prometheus verifies the certificate later."""
    parts = urlsplit(url)
    try:
        pem = ssl.get_server_certificate((parts.hostname or "", parts.port or 443), timeout=PROBE_TIMEOUT_S)
        extensions = x509.load_pem_x509_certificate(pem.encode()).extensions
        return extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return x509.SubjectAlternativeName([])
