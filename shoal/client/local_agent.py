"""Finds the agent on this machine when the user has not given its address."""

import re
import socket
from pathlib import Path
from urllib.parse import urlsplit

from shoal.client import token_file
from shoal.client.exchange import DEFAULT_URL
from shoal.client.token_file import candidate_directories
from shoal.node.storage.http_url import read_certificate, read_url

CONNECT_TIMEOUT_S = 1.0

_LOOPBACK = re.compile(r"//(?:127\.0\.0\.1|\[::1\]):")


def find_local_agent(data_dir: Path | None) -> tuple[str, Path | None]:
    """Return the agent's URL, and the data directory to take its token from.

    A running agent records its URL in its data directory. Unless the user chose that directory, a listener at the
    default address takes precedence.
    """
    for directory in candidate_directories(data_dir):
        if (url := read_url(directory, trusts_owner=_is_service_directory(directory))) is not None:
            if data_dir is None and not _is_same_listener(url) and _is_listening(DEFAULT_URL):
                break
            return url, data_dir or directory
    return DEFAULT_URL, data_dir


def find_certificate(url: str, data_dir: Path | None) -> str | None:
    """Return the certificate (PEM) that a local agent serves at a URL, or None if no local agent listens there."""
    for directory in candidate_directories(data_dir):
        if found := read_certificate(directory, trusts_owner=_is_service_directory(directory)):
            served_at, certificate = found
            if url in (served_at, _LOOPBACK.sub("//localhost:", served_at)):
                return certificate
    return None


def _is_service_directory(directory: Path) -> bool:
    """Return whether this is the systemd unit's directory, whose owner was chosen by root to run the agent."""
    return directory in candidate_directories(token_file.SERVICE_DATA_DIR)


def _is_same_listener(url: str) -> bool:
    """Return whether a URL has the default host and port, with or without TLS."""
    default = urlsplit(DEFAULT_URL)
    if url == f"https://[::1]:{default.port}":  # a listener on [::] also accepts IPv4
        from shoal.client.tls import speaks_tls  # loads OpenSSL, which plain HTTP does not need

        return speaks_tls(default.hostname or "", default.port or 0)
    return urlsplit(url).netloc == default.netloc


def _is_listening(url: str) -> bool:
    parts = urlsplit(url)
    try:
        socket.create_connection((parts.hostname, parts.port or 0), CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True
