"""The Debian packages that test machines install: Shoal's, of this tree or of a release, and the distribution's."""

import os
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

from tests.deploy.source import copy_source
from tests.support import ROOT
from tests.support.environment import export
from tests.support.programs import run
from tests.support.surroundings import download_environ

CACHE = ROOT / "build" / "test-packages"
"""Keeps the packages of releases between runs."""
BUILD_TIMEOUT_S = 600.0


def why_no_build() -> str:
    """Return why this machine cannot build the package, or an empty string if it can."""
    if sys.platform != "linux" or shutil.which("dpkg-deb") is None:
        return "no Debian here: dpkg-deb is missing"
    if shutil.which("micromamba") is None:
        return "building the package needs micromamba"
    return "" if shutil.which("strip") else "building the package needs binutils"


def build_current(directory: Path) -> Path:
    """Build the package from a copy of this source tree."""
    return _build(copy_source(directory / "source"))


def build_release(commit: str, directory: Path) -> Path:
    """Build the package of a commit with that commit's own script, unless it is cached."""
    cached = CACHE / f"shoal_{commit}.deb"
    if not cached.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        draft = cached.with_suffix(f".{os.getpid()}")
        shutil.copy(_build(export(commit, directory)), draft)
        draft.replace(cached)
    return cached


def _build(source: Path) -> Path:
    environ = download_environ() | {"DPKG_DEB_COMPRESSOR_LEVEL": "0"}  # the default level doubles the time of a build
    built = run("sh", "deploy/debian/build.sh", cwd=source, env=environ, timeout_s=BUILD_TIMEOUT_S)
    assert built.returncode == 0, built.stderr[-3000:]
    (package,) = (source / "dist").glob("shoal_*.deb")
    shutil.rmtree(source / "build")
    return package


def repack_as_later(package: Path, later: Path) -> Path:
    """Write the same package with a higher version. Between releases, the tree has the last one's version."""
    tree = later.with_suffix(".tree")
    subprocess.run(["dpkg-deb", "-R", package, tree], check=True)
    control = tree / "DEBIAN" / "control"
    control.write_text(control.read_text().replace("\nVersion: ", "\nVersion: 1:"))
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Znone", "-b", tree, later], check=True, capture_output=True)
    shutil.rmtree(tree)
    return later


def download_systemd(directory: Path) -> list[Path]:
    """Download what this machine lacks of systemd and systemd-resolved, and install nothing.

    Installed here, systemd-resolved would take over /etc/resolv.conf.
    """
    installed = run("dpkg-query", "--show", "--showformat=${Version}", "systemd").stdout

    # The version that matches the installed systemd saves every machine an upgrade, but may have left the archive.
    return download_package("systemd-resolved", directory, preferred_version=installed)


def download_package(name: str, directory: Path, preferred_version: str = "") -> list[Path]:
    """Download what this machine lacks of a package and its dependencies, and install nothing."""
    (directory / "partial").mkdir()
    download = ("apt-get", "install", "--download-only", "--yes", "--no-install-recommends")
    options = ("-o", f"Dir::Cache::archives={directory}", "-o", "Acquire::Retries=3", "-o", "Debug::NoLocking=true")
    preferred = f"{name}={preferred_version}" if preferred_version else name
    fetch = partial(run, env=download_environ(), timeout_s=BUILD_TIMEOUT_S)
    done = fetch(*download, *options, preferred)
    if done.returncode != 0:
        fetch("apt-get", "update", "-o", "Acquire::Retries=3")
        done = fetch(*download, *options, name)
    assert done.returncode == 0, done.stderr[-2000:]
    return sorted(directory.glob("*.deb"))
