"""Finds the agent on this machine when the user has not given its address."""

import re
from pathlib import Path

from shoal.client import token_file
from shoal.client.exchange import DEFAULT_URL
from shoal.client.token_file import candidate_directories
from shoal.node.storage.http_url import read_certificate, read_url

_LOOPBACK = re.compile(r"//(?:127\.0\.0\.1|\[::1\]):")


def find_local_agent(data_dir: Path | None) -> tuple[str, Path | None]:
    """Return the URL that a running agent has recorded, or else the default, and the data directory for its token."""
    for directory in candidate_directories(data_dir):
        if (url := read_url(directory, trusts_owner=_is_service_directory(directory))) is not None:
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
