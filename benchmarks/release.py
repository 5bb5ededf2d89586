"""The source of a release, which a benchmark runs beside this tree under the same interpreter."""

import subprocess
import sys
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from shoal.simulations.machine import ROOT

SHOAL = (sys.executable, "-P", "-m", "shoal")
"""Without -P, a checkout in the working directory would take precedence over PYTHONPATH."""
TIMEOUT_S = 60.0
RELEASES_FILE = ROOT / "tests/compatibility/releases.toml"


def _read_commits() -> dict[str, str]:
    """Return the commit of each release, newest first."""
    return tomllib.loads(RELEASES_FILE.read_text("utf-8"))


def list_versions() -> list[str]:
    """Return the releases, newest first, without the builds of the first one."""
    return [version for version in _read_commits() if "-build" not in version]


def previous_release() -> str:
    """Return the newest release, which is the one before this tree."""
    return list_versions()[0]


def releases_since(first: str) -> list[str]:
    """Return `first` and every later release or build, oldest first."""
    oldest_first = list(reversed(_read_commits()))
    return oldest_first[oldest_first.index(first) :]


def commit_of(version: str) -> str:
    """Return the commit of a release."""
    return _read_commits()[version]


def is_in_history(version: str) -> bool:
    """Return whether git has a release's commit. A shallow clone or a source archive does not."""
    git = ["git", "-C", str(ROOT), "cat-file", "-e", commit_of(version)]
    try:
        return subprocess.run(git, capture_output=True, check=False, timeout=TIMEOUT_S).returncode == 0
    except FileNotFoundError:
        return False


def unpack(version: str, directory: Path) -> Path:
    """Unpack a release from the git history into `directory / version`, and return that path."""
    git = ["git", "-C", str(ROOT), "archive", f"--prefix={version}/", commit_of(version)]
    archive = subprocess.run(git, capture_output=True, check=True, timeout=TIMEOUT_S).stdout
    subprocess.run(["tar", "-xf", "-"], input=archive, cwd=directory, check=True, timeout=TIMEOUT_S)
    return directory / version


def trees_with_release(version: str, directory: Path) -> dict[str, Path]:
    """Return this tree as "shoal", and a release unpacked below `directory` if the git history has it."""
    if not is_in_history(version):
        click.echo(f"Release {version} is not in the git history, so it is left out.", err=True)
        return {"shoal": ROOT}
    return {"shoal": ROOT, version: unpack(version, directory)}


def take_turns(products: Sequence[str], round_count: int) -> Iterator[tuple[int, str]]:
    """Yield the number of each round with each product. The order rotates, because going first can affect a result."""
    for number in range(round_count):
        first = number % len(products)
        for product in (*products[first:], *products[:first]):
            yield number, product
