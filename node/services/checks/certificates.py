"""Loads `check_tls_ca`, `check_tls_cert` and `check_tls_key`: what a node's checks trust, and what they present."""

import ssl
from pathlib import Path

from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError, reported_at
from shoal.node.storage.credential import locate_secret
from shoal.node.storage.pem_file import BUNDLE_SIZE_MAX, BadPem, all_certificates, read_certificates, read_own_key
from shoal.node.transport.http.dial import reason_of
from shoal.node.transport.http.tls import SYSTEM_TLS, ClientTls


def has_check_tls(config: Config) -> bool:
    """Return whether `load_check_tls` has any files to read."""
    return config.check_tls_ca is not None or config.check_tls_cert is not None


def load_check_tls(config: Config) -> ClientTls:
    """Read the files. This blocks for a few tenths of a second, and the result is unaffected by later changes to them.

    Raises:
        ConfigError: a file cannot be used. The message names the setting and the file.
    """
    if not has_check_tls(config):
        return SYSTEM_TLS
    authorities = ""
    if config.check_tls_ca is not None:
        with reported_at("check_tls_ca"):
            authorities = _read_valid_certificates(config.check_tls_ca)
    certificate = config.check_tls_cert
    named_key = config.check_tls_key
    if certificate is None or named_key is None:
        return ClientTls.load(authorities, None)

    with reported_at("check_tls_cert"):
        _read_valid_certificates(certificate)
    with reported_at("check_tls_key"):
        key = locate_secret(named_key)
        read_own_key(key)
    try:
        return ClientTls.load(authorities, (certificate, key))
    except OSError as error:
        if isinstance(error, ssl.SSLError) and error.reason in ("KEY_VALUES_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
            problem = f"the key in {named_key} does not match the certificate in {certificate}"
        else:
            problem = f"cannot use {named_key} with the certificate in {certificate}: {reason_of(error)}"
        if key != named_key:
            problem += (
                f"; systemd copies {named_key} only when the service starts, so to use a new key, "
                "run `systemctl restart shoal`"
            )
        raise ConfigError(f"check_tls_key: {problem}") from None


def _read_valid_certificates(path: Path) -> str:
    """Return a file's certificates as PEM. Raises BadPem unless OpenSSL can parse them all."""
    pem = "".join(all_certificates(read_certificates(path, BUNDLE_SIZE_MAX)))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError, ValueError:  # ValueError: no certificate is complete
        raise BadPem(f"{path} contains a damaged certificate: replace the file") from None
    return pem
