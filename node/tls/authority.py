"""Finds the certificate of the cluster's CA, and its key if this host is a signer."""

import logging
import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from shoal.node.config.config import Config
from shoal.node.config.parse import reported_at
from shoal.node.storage.credential import locate_secret
from shoal.node.storage.pem_file import BadPem, first_certificate, read_certificates, read_private_key
from shoal.protocol.error import InvalidRequest

if TYPE_CHECKING:
    from shoal.node.tls.x509 import Issuer

KEY_FILE_NAME = "ca.key"

_log = logging.getLogger("shoal.tls")


@dataclass(frozen=True, slots=True)
class Authority:
    """The cluster's CA, as this host knows it."""

    certificate: str
    """As PEM. It is public."""
    issuer: "Issuer | None" = None
    """Set if this host has the CA's key."""


def read_ca_certificate(config: Config) -> str | None:
    """Return the CA's certificate as PEM, from the configured file or else from the join token. None without a CA.

    Raises:
        ConfigError: the file cannot be read, or has no CA certificate.
    """
    if config.http_tls_ca is None:
        return config.inherited_ca or None
    from shoal.node.tls.x509 import read_authority

    with reported_at("http_tls_ca"):
        certificate = first_certificate(read_certificates(config.http_tls_ca))  # the file may also hold the key
        try:
            read_authority(certificate)
        except InvalidRequest as error:
            raise BadPem(f"{config.http_tls_ca}: {error}") from None
    return certificate


def load_authority(config: Config) -> Authority | None:
    """Return the cluster's CA, or None if it has none.

    An unusable key is logged and ignored, because the node is more useful as an ordinary member than not running.

    Raises:
        ConfigError: as `read_ca_certificate`.
    """
    certificate = read_ca_certificate(config)
    if certificate is None:
        return None
    key_file = _find_key_file(config)
    if key_file is None:
        return Authority(certificate)
    from shoal.node.tls.x509 import Issuer

    try:
        issuer = Issuer(certificate, read_private_key(locate_secret(key_file)))
    except (InvalidRequest, BadPem) as error:
        _log.error("this host cannot sign certificates with %s: %s", key_file, error)
        return Authority(certificate)
    _log.info("this host signs the cluster's certificates with %s", key_file)
    return Authority(certificate, issuer)


def _find_key_file(config: Config) -> Path | None:
    """Look beside the CA's certificate, beside the configuration files, and in the data directory."""
    directories = [file.parent for file in (config.http_tls_ca, *config.files) if file is not None]
    # A host that joined with a token may have no file at all. systemd names /etc/shoal in this variable.
    directories += [Path(one) for one in os.environ.get("CONFIGURATION_DIRECTORY", "").split(":") if one]
    directories.append(config.data_dir)
    candidates = (directory / KEY_FILE_NAME for directory in directories)
    return next((path for path in candidates if os.access(path, os.F_OK)), None)
