"""Finds the agent on this machine when the user has not given its address."""

import socket
from pathlib import Path
from urllib.parse import urlsplit

from shoal.client.exchange import DEFAULT_URL
from shoal.client.token_file import candidate_directories
from shoal.node.storage.http_url import read_url

CONNECT_TIMEOUT_S = 1.0


def find_local_agent(data_dir: Path | None) -> tuple[str, Path | None]:
    """Return the agent's URL, and the data directory to take its token from.

    A running agent records its URL in its data directory. Unless the user chose that directory, a listener at the
    default address takes precedence.
    """
    for directory in candidate_directories(data_dir):
        if (url := read_url(directory)) is not None:
            if data_dir is None and not _is_same_listener(url) and _is_listening(DEFAULT_URL):
                break
            return url, data_dir or directory
    return DEFAULT_URL, data_dir


def _is_same_listener(url: str) -> bool:
    """Return whether a URL has the default host and port, with or without TLS."""
    return urlsplit(url).netloc == urlsplit(DEFAULT_URL).netloc


def _is_listening(url: str) -> bool:
    parts = urlsplit(url)
    try:
        socket.create_connection((parts.hostname, parts.port or 0), CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True
