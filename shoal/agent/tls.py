"""Loads the TLS files of the HTTP listeners, before the node starts and again on SIGHUP."""

import re
import ssl

from shoal.api.http.server import ListenFailed, load_tls
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError, reported_at
from shoal.node.storage.credential import locate_secret
from shoal.node.storage.pem_file import BUNDLE_SIZE_MAX, check_private_key, read_certificates

VERSIONS = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}

_CERTIFICATE = re.compile(r"^-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL | re.MULTILINE)


def open_tls(config: Config) -> ssl.SSLContext | None:
    """Load the certificate chain, its key and the client CAs. Return None if TLS is off.

    Raises:
        ConfigError: a file cannot be used. The message names it.
    """
    certificate, key = config.http_tls_cert, config.http_tls_key
    if certificate is None or key is None:
        return None
    with reported_at("http_tls_cert"):
        read_certificates(certificate)
    with reported_at("http_tls_key"):
        key = locate_secret(key)
        check_private_key(key)
    with reported_at("http_tls_client_ca"):
        if (authorities := config.http_tls_client_ca) is not None:
            read_certificates(authorities, BUNDLE_SIZE_MAX)
    try:
        client_ca = None if authorities is None else str(authorities)
        return load_tls(
            str(certificate),
            str(key),
            client_ca,
            VERSIONS[config.http_tls_min_version],
            offers_http2=config.http_server == "hypercorn",
        )
    except ListenFailed as error:
        raise ConfigError(str(error)) from None


def reopen_tls(config: Config) -> ssl.SSLContext | None:
    """Like `open_tls`, for a reload. The error says so if only a restart can read a new key."""
    key = config.http_tls_key
    with reported_at("http_tls_key"):
        is_copy = key is not None and locate_secret(key) != key
    try:
        return open_tls(config)
    except ConfigError as error:
        if not is_copy:
            raise
        raise ConfigError(
            f"{error}; systemd copies {key} only when the service starts, so to use a new key, "
            "run `systemctl restart shoal`"
        ) from None


def leaf_certificate(config: Config) -> str | None:
    """Return the server's own certificate as PEM, without the chain or key in the same file. None if TLS is off.

    Raises:
        ConfigError: the file cannot be used.
    """
    if config.http_tls_cert is None:
        return None
    with reported_at("http_tls_cert"):
        found = _CERTIFICATE.search(read_certificates(config.http_tls_cert))
    return f"{found[0]}\n" if found else None


def certificate_expiry(config: Config) -> float | None:
    """Return the certificate's expiry in Unix seconds, or None if TLS is off or this Python cannot decode it."""
    if config.http_tls_cert is None:
        return None
    decode = getattr(ssl, "_ssl", None) and getattr(ssl._ssl, "_test_decode_cert", None)  # type: ignore[attr-defined]
    if decode is None:  # the ssl module has no public API for decoding a file
        return None
    return float(ssl.cert_time_to_seconds(decode(str(config.http_tls_cert))["notAfter"]))
