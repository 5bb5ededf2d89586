"""The files of a Debian package, used where they were unpacked."""

import json
import os
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.support import ROOT
from tests.support.programs import run


@dataclass(frozen=True, slots=True)
class Unpacked:
    """A package that is unpacked in `root`."""

    root: Path

    @property
    def prefix(self) -> Path:
        """The directory of the package's own Python."""
        return self.root / "usr/lib/shoal/python"

    @property
    def site_packages(self) -> Path:
        (found,) = self.root.glob("usr/lib/shoal/lib/python*/site-packages")
        return found

    def python(self, *arguments: object) -> str:
        """Run the package's Python with the package's libraries, and return its output."""
        environ = os.environ | {"PYTHONPATH": f"{self.site_packages}:{self.root / 'for-tests'}"}
        return _succeed(self.prefix / "bin/python3", "-B", *arguments, env=environ)

    def describe(self, file: Path, *sections: str) -> dict[str, Any]:
        """Return the sections that `describe` writes for the package."""
        self.python("-m", "tests.deploy.describe", self.site_packages, file, *sections)
        return json.loads(file.read_text())


def unpack(package: Path, root: Path) -> Unpacked:
    """Unpack a package, and add the one library that `describe` needs and the package lacks."""
    run("dpkg-deb", "--extract", package, root, check=True)
    (root / "for-tests").mkdir()
    (root / "for-tests/yaml").symlink_to(Path(yaml.__file__).parent)
    return Unpacked(root)


def describe_checkout(file: Path, *sections: str) -> dict[str, Any]:
    """Return the sections that `describe` writes for this source tree."""
    _succeed(sys.executable, "-m", "tests.deploy.describe", ROOT, file, *sections)
    return json.loads(file.read_text())


def _succeed(*command: object, **options: Any) -> str:
    done = run(*command, cwd=ROOT, timeout_s=240, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()
