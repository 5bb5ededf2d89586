"""Reads a license file, which the command line must do without importing a whole node."""

from collections.abc import Collection
from pathlib import Path

from shoal.node.process.regular_file import read_start
from shoal.node.runtime.decoding import decode_text
from shoal.node.storage.error import describe_os_error
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.license import LICENSE_SIZE_MAX, License, open_license


def read_license_file(path: Path, trusted: Collection[bytes]) -> License:
    """Read a license file.

    Raises:
        InvalidRequest: one sentence that names the file.
    """
    try:
        return open_license(decode_text(read_start(path, LICENSE_SIZE_MAX + 1)), trusted)
    except OSError as error:
        raise InvalidRequest(f"the license {describe_os_error(error, path, 'read')}") from None
    except InvalidRequest as error:
        raise InvalidRequest(f"the license in {path} cannot be used: {error}") from None
    except ValueError as error:
        raise InvalidRequest(f"{path} is not a license: it is {error}") from None
