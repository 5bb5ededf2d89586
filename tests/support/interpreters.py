"""Finds the installed Python interpreters, and creates environments for them."""

import os
import subprocess
import sys
from functools import cache
from pathlib import Path
from shutil import which

TIMEOUT_S = 60
VERSIONS = range(15, 17)
NAMED = os.environ.get("SHOAL_PYTHONS", "").split(os.pathsep)


def _candidates() -> list[str]:
    on_path = [which(f"python3.{minor}") for minor in VERSIONS]
    root = Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv") / "versions"
    installed = [str(path) for minor in VERSIONS for path in sorted(root.glob(f"3.{minor}*/bin/python3.{minor}"))]
    return [path for path in (sys.executable, *NAMED, *installed, *on_path) if path]


@cache
def pythons() -> dict[str, str]:
    """Return an interpreter for each version that runs: this one first, then those that SHOAL_PYTHONS names."""
    found: dict[str, str] = {}
    for path in dict.fromkeys(_candidates()):
        command = [path, "-c", "import platform; print(platform.python_version())"]
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        except OSError:
            continue
        if done.returncode == 0:  # a shim of pyenv's may stand for a version that is not chosen
            found.setdefault(done.stdout.strip(), path)
    return found


def create_environment(base: str, folder: Path) -> tuple[str, ...]:
    """Create a virtual environment of an interpreter, and return the command that runs pip for it.

    The interpreter's own pip is preferred, because an older one may not run on a newer Python.
    """
    python = str(folder / "bin" / "python")
    create = [base, "-m", "venv", str(folder)]
    if subprocess.run(create, capture_output=True, timeout=TIMEOUT_S, check=False).returncode == 0:
        return python, "-m", "pip"
    subprocess.run([*create, "--without-pip"], timeout=TIMEOUT_S, check=True)  # Debian packages ensurepip separately
    return sys.executable, "-m", "pip", "--python", python
