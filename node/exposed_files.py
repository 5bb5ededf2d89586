"""Warns about world-readable secrets in the files that a start does not read as secrets, and so does not reject."""

import logging
import os
from pathlib import Path

from shoal.node.config.config import Config
from shoal.node.config.secret_text import exposure_warnings
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.new_files import KEY_FILE_NAME

_log = logging.getLogger("shoal.state")


def warn_about_exposed_files(config: Config) -> None:
    """Check the stored keys, secret files that are not in use, certificate bundles and the unit's EnvironmentFile=."""
    stored = config.data_dir / DATABASE_NAME, config.data_dir / KEY_FILE_NAME
    secret = *stored, config.join_token_file, config.rpc_auth_file
    unit = [Path(one, "environment") for one in os.environ.get("CONFIGURATION_DIRECTORY", "").split(":") if one]
    of_listeners = config.http_tls_ca, config.http_tls_cert, config.http_tls_client_ca
    of_checks = config.check_tls_ca, config.check_tls_cert
    for file in filter(None, (*secret, *of_listeners, *of_checks, *unit)):
        for warning in exposure_warnings(file, holds_secret=file in secret):
            _log.warning("%s", warning)
