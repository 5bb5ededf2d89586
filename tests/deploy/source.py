"""A copy of the source tree, to build in."""

import shutil
from pathlib import Path

from tests.support import ROOT

NOT_COPIED = shutil.ignore_patterns(".*", "build", "dist", "*.egg-info", "tests", "__pycache__")


def copy_source(target: Path) -> Path:
    """Copy what a build reads, and return where it is."""
    shutil.copytree(ROOT, target, symlinks=True, ignore=NOT_COPIED)
    return target
