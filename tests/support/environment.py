"""A separate environment with the wheel of a source tree: what `pip install` installs."""

import shutil
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.programs import run


def install(source: Path, folder: Path) -> Path:
    """Build the wheel of a tree and install it into `folder`/environment; return the environment's packages."""
    built = run(
        *(sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "-w", folder, source), cwd=folder
    )
    assert built.returncode == 0, built.stderr
    environment = folder / "environment"
    venv.create(environment, with_pip=False, symlinks=True)
    (wheel,) = folder.glob("shoal-*.whl")
    python = environment / "bin" / "python"
    done = run(
        sys.executable, "-m", "pip", "--python", python, "install", "--no-deps", "--no-compile", wheel, cwd=folder
    )
    assert done.returncode == 0, done.stderr
    (packages,) = environment.glob("lib/python*/site-packages")
    importable = {entry.name for entry in packages.iterdir() if not entry.name.endswith((".dist-info", ".pth"))}
    assert importable == {"shoal"}
    (packages / "needed.pth").write_text(sysconfig.get_path("purelib"))  # Shoal's dependencies, without this tree
    return packages


def export(commit: str, folder: Path) -> Path:
    """Unpack a commit into `folder`/source and return that; skip the test where git does not have the commit."""
    if shutil.which("git") is None:
        pytest.skip(f"git is needed to get commit {commit[:8]}")
    archive = folder / "source.tar"
    found = run("git", "-C", ROOT, "archive", "--prefix=source/", "-o", archive, commit, cwd=folder)
    if found.returncode:
        pytest.skip(f"git has no commit {commit[:8]} here: {found.stderr.strip()}")
    assert run("tar", "-xf", archive, cwd=folder).returncode == 0
    return folder / "source"
