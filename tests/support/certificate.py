"""Self-signed certificates and a certificate authority, generated with openssl."""

import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import pytest

NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


def make_certificate(folder: Path, names: str = "IP:127.0.0.1") -> tuple[Path, Path]:
    """Make a certificate for some names, and its key; skip the test where openssl cannot."""
    certificate, key = folder / "cert.pem", folder / "key.pem"
    _openssl(
        *("req", "-x509", *NEW_KEY, "-days", "2", "-subj", "/CN=n1", "-addext", f"subjectAltName={names}"),
        *("-keyout", str(key), "-out", str(certificate)),
    )
    return certificate, key


@dataclass(frozen=True)
class Authority:
    """An authority with its certificate and key in a folder, and those that it issues beside them."""

    folder: Path
    certificate: Path
    key: Path

    @classmethod
    def make(cls, folder: Path) -> Self:
        """Make an authority in a new folder."""
        folder.mkdir()
        certificate, key = folder / "ca.pem", folder / "ca.key"
        _openssl(
            *("req", "-x509", *NEW_KEY, "-days", "2", "-subj", f"/CN={folder.name}"),
            *("-keyout", str(key), "-out", str(certificate)),
        )
        return cls(folder, certificate, key)

    def delegate(self, folder: Path) -> Self:
        """Make an intermediate authority in a new folder."""
        folder.mkdir()
        certificate, key = folder / "ca.pem", folder / "ca.key"
        _openssl(
            *("req", "-x509", *NEW_KEY, "-days", "2", "-subj", f"/CN={folder.name}"),
            *("-CA", str(self.certificate), "-CAkey", str(self.key), "-keyout", str(key), "-out", str(certificate)),
        )
        return type(self)(folder, certificate, key)

    def issue(self, name: str, names: str = "IP:127.0.0.1", days: int = 2) -> tuple[Path, Path]:
        """Issue a certificate for some names, and its key; with 0 days it has expired."""
        certificate, key, request = (self.folder / f"{name}.{end}" for end in ("pem", "key", "csr"))
        _openssl(
            *("req", *NEW_KEY, "-subj", f"/CN={name}", "-addext", f"subjectAltName={names}"),
            *("-keyout", str(key), "-out", str(request)),
        )
        _openssl(
            *("x509", "-req", "-in", str(request), "-copy_extensions", "copy", "-days", str(days)),
            *("-CA", str(self.certificate), "-CAkey", str(self.key), "-CAcreateserial", "-out", str(certificate)),
        )
        return certificate, key


def _openssl(*arguments: str) -> None:
    """Run openssl; skip the test where it is missing, or too old."""
    try:
        made = subprocess.run(["openssl", *arguments], check=False, capture_output=True, text=True)
    except FileNotFoundError:
        pytest.skip("openssl is not here to make certificates")
    if made.returncode:
        pytest.skip(f"openssl cannot make a certificate here: {made.stderr.strip().splitlines()[-1]}")
