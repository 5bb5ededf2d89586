"""Finds an agent and its credentials: in the environment, or else in a data directory on this machine."""

import re
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from shoal.client import token_file
from shoal.client.error import ClientError
from shoal.client.exchange import DEFAULT_URL, HttpClient
from shoal.client.token_file import candidate_directories, find_owning_directory, find_token
from shoal.node.config.text import read_path, unquote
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
            recorded_url, certificate = found
            tls_url = recorded_url.replace("http://", "https://", 1)  # with --loopback-plaintext, it serves both
            if url in (recorded_url, tls_url, _LOOPBACK.sub("//localhost:", tls_url)):
                return certificate
    return None


def _is_service_directory(directory: Path) -> bool:
    """Return whether this is the systemd unit's directory, whose owner was chosen by root to run the agent."""
    return directory in candidate_directories(token_file.SERVICE_DATA_DIR)


def client_from_environ[C: HttpClient](cls: type[C], environ: Mapping[str, str]) -> C:
    """Implement `Client.from_environ`."""

    def path(variable: str) -> Path | None:
        try:
            text = unquote(environ.get(variable, ""))
            return read_path(text, holds_secret=variable == "SHOAL_TOKEN_FILE") if text else None
        except ValueError as error:
            raise ClientError(f"{variable}: {error}") from None

    url = unquote(environ.get("SHOAL_HTTP_ADDR", ""))
    data_dir = path("SHOAL_DATA_DIR")
    token = unquote(environ.get("SHOAL_TOKEN", ""))
    token_file = None if token else path("SHOAL_TOKEN_FILE")
    has_address = bool(url)
    if not has_address:
        url, data_dir = find_local_agent(data_dir or find_owning_directory(token_file))
    client = cls(
        url,
        token,
        ca_file=path("SHOAL_CA_FILE"),
        client_cert=path("SHOAL_CLIENT_CERT"),
        client_key=path("SHOAL_CLIENT_KEY"),
    )
    client.find_certificate = partial(find_certificate, client.url, data_dir)
    client.token_origin = "in SHOAL_TOKEN"
    if not client.token:
        client.token, client.token_origin = find_token(client.url, token_file, data_dir, has_address=has_address)
    return client
