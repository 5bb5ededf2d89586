"""Finds systemd's copy of a secret file that only root can read.

The unit passes such files with LoadCredential=, under their own names. The configuration keeps naming the original, so
it works unchanged in `shoal config check` and without systemd.
"""

import logging
import os
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from shoal.node.storage.file_access import CREDENTIALS_VARIABLE
from shoal.protocol.error import InvalidRequest

PLACEHOLDER_SIZE = 1
"""The unit supplies a newline in place of a missing file, which would otherwise prevent the start."""

_log = logging.getLogger("shoal.agent")


def locate_secret(path: Path) -> Path:
    """Return the path, or the credential with the same name if this is a service that may not read the path.

    Raises:
        InvalidRequest: the service can read neither.
    """
    directory = os.environ.get(CREDENTIALS_VARIABLE, "")
    if not directory.startswith("/") or os.access(path, os.R_OK) or not os.access(path, os.F_OK):
        return path
    # A file of the same name in another directory is a different secret.
    own_directories = os.environ.get("CONFIGURATION_DIRECTORY", str(path.parent)).split(":")
    if str(path.parent) not in own_directories:
        raise InvalidRequest(f"the service's user cannot read {path}: move it to {own_directories[0]}")
    copy = Path(directory, path.name)
    with suppress(OSError):
        if (status := copy.stat()).st_size > PLACEHOLDER_SIZE:
            if (modified_at := path.stat().st_mtime) > status.st_mtime:
                _warn_stale(path, modified_at)
            return copy
    raise InvalidRequest(
        f"the service's user cannot read {path}, and systemd passed no secret for it: check that the file is not empty "
        f"and that the unit has LoadCredential={path.name}:{path}, then restart the service"
    )


@lru_cache
def _warn_stale(path: Path, _modified_at: float) -> None:
    """Warn once for each change of the file."""
    _log.warning("%s has changed since systemd passed it to the service: restart the service to use it", path)
