"""License file helpers that the command line can use without importing a whole node."""

from collections.abc import Collection
from pathlib import Path

from shoal.node.process.regular_file import open_file
from shoal.node.runtime.decoding import decode_text
from shoal.node.storage.error import describe_os_error
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.license import LICENSE_SIZE_MAX, License, open_license
from shoal.protocol.license.utc_time import format_utc


def read_license_file(path: Path, trusted: Collection[bytes]) -> License:
    """Read a license file.

    Raises:
        InvalidRequest: one sentence that names the file.
    """
    try:
        with open_file(path) as file:
            raw = file.read(LICENSE_SIZE_MAX + 1)
    except OSError as error:
        raise InvalidRequest(f"the license {describe_os_error(error, path, 'read')}") from None
    try:
        return open_license(decode_text(raw), trusted)
    except InvalidRequest as error:
        raise InvalidRequest(f"the license in {path} cannot be used: {error}") from None
    except ValueError as error:
        raise InvalidRequest(f"{path} is not a license: it is {error}") from None


def describe_expiry(license: License) -> str:
    """Return "expires 2027-01-01T00:00:00Z" or "never expires"."""
    return "never expires" if license.expires_at_ms is None else f"expires {format_utc(license.expires_at_ms)}"
