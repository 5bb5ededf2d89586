"""The source of a released commit, which a benchmark runs beside this tree under the same interpreter."""

import subprocess
import sys
from pathlib import Path

import click

from shoal.simulations.machine import ROOT

SHOAL = (sys.executable, "-P", "-m", "shoal")
"""Without -P, a checkout in the working directory would take precedence over PYTHONPATH."""
TIMEOUT_S = 60.0


def trees_with_release(commit: str, directory: Path) -> dict[str, Path]:
    """Return this tree as "shoal", and a release unpacked below `directory` if the git history has it."""
    trees = {"shoal": ROOT}
    git = ["git", "-C", str(ROOT), "archive", f"--prefix={commit}/", commit]
    try:
        archive = subprocess.run(git, capture_output=True, check=True, timeout=TIMEOUT_S).stdout
    except (FileNotFoundError, subprocess.CalledProcessError):
        click.echo(f"Commit {commit} is not in the git history, so it is left out.", err=True)
        return trees
    subprocess.run(["tar", "-xf", "-"], input=archive, cwd=directory, check=True, timeout=TIMEOUT_S)
    return trees | {commit: directory / commit}
