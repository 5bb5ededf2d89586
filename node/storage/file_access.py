"""Permission checks for secret files. Each message includes the command that fixes the problem."""

import os
from contextlib import suppress
from pathlib import Path
from pwd import getpwuid

from shoal.node.process.shell import quote_path

CREDENTIALS_VARIABLE = "CREDENTIALS_DIRECTORY"
"""The directory for systemd's LoadCredential=, whose files the service reads through a group or an ACL."""
ADMIN_TOKEN_FILE_NAME = "admin.token"
LOCK_FILE_NAME = "lock"
PID_LENGTH_MAX = 20
SECRET_SIZE_MAX = 4096
"""An identity has 56 bytes and a token 64, so anything larger is the wrong file."""
INNER_NAME = "shoal"
"""The directory that a node creates for itself in a data directory that others can write to."""
ROOT = 0

_GROUP_READS = 0o040
_OTHERS = 0o037
"""Mode bits that no secret may have: group write and execute, and any access for others."""


def explain_exposure(path: Path, status: os.stat_result) -> str:
    """Return an error message if other users can read a secret, or an empty string.

    Group read access is allowed for systemd credentials, and for files owned by root, as Kubernetes mounts them (0440).
    """
    mode = status.st_mode
    if not mode & (_OTHERS | _GROUP_READS):
        return ""
    if not mode & _OTHERS and (status.st_uid == ROOT or _is_credential(path)):
        return ""
    if is_read_only(path):
        return (
            f"{path} is accessible to other users: mount it with mode 0440 (in Kubernetes: defaultMode), "
            f"or run chown {os.geteuid()} and chmod 600 on the host's file"
        )
    shown = quote_path(path)
    if status.st_uid == os.geteuid() or os.geteuid() == ROOT:
        return f"{path} is accessible to other users: run `chmod 600 {shown}`"
    way_out = " (or pass it with LoadCredential= in the unit)" if os.environ.get("INVOCATION_ID") else ""
    remedy = f"chown {owner_for(path)} {shown} && chmod 600 {shown}"
    return f"{path} is accessible to other users: run `{remedy}`{way_out}"


def explain_owner(path: Path, status: os.stat_result) -> str:
    """Return an error message unless a file belongs to this user or root."""
    if status.st_uid in (os.geteuid(), ROOT):
        return ""
    remedy = f"chown {owner_for(path)} {quote_path(path)}"
    return f"{path} belongs to user {_user_name(status.st_uid)}, who can change it: run `{remedy}`"


def explain_unreadable(path: Path, error: OSError) -> str:
    """Return an error message for a secret that cannot be read, with the remedy if it belongs to another user."""
    problem = f"{path} cannot be read: {error.strerror or error}"
    user = os.geteuid()
    with suppress(OSError):
        if isinstance(error, PermissionError) and (owner := path.stat().st_uid) != user:
            return (
                f"{problem}; it belongs to user {owner}, and this process runs as user {user} "
                f"(if it is mounted into a container, run chown {user} on the host's file)"
            )
    return problem


def can_others_write(status: os.stat_result) -> bool:
    """Return whether anyone but this user and root can create files in a directory."""
    return bool(status.st_mode & 0o022) or status.st_uid not in (os.geteuid(), ROOT)


def _is_credential(path: Path) -> bool:
    directory = os.environ.get(CREDENTIALS_VARIABLE, "")
    return directory.startswith("/") and path.resolve().is_relative_to(Path(directory).resolve())


def is_read_only(path: Path) -> bool:
    """Return whether a path is on a disk that is mounted read-only."""
    try:
        return bool(os.statvfs(path).f_flag & os.ST_RDONLY)
    except OSError:
        return False


def owner_for(path: Path) -> str:
    """Return this process's user, as chown needs it for a path.

    A file outside the root file system may be mounted into a container. The command then has to run on the host, which
    knows the user only by number.
    """
    with suppress(OSError):
        if path.stat().st_dev != Path("/").stat().st_dev:
            return str(os.geteuid())
    return _user_name(os.geteuid())


def _user_name(uid: int) -> str:
    try:
        return getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
