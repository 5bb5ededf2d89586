"""pyproject.toml declares every library that Shoal imports, and both ends of each declared range work."""

import re
import shutil
import subprocess
import sys
import tomllib
from functools import cache, partial
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.support import ROOT
from tests.support.interpreters import create_environment, pythons
from tests.support.surroundings import download_environ

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
PYTHONS = re.findall(r"Python :: (3\.\d+)", " ".join(PROJECT["classifiers"]))
TIMEOUT_S = 900
APP_TESTS = [f"tests/api/http/test_{name}.py" for name in ("quart_app", "pipeline", "body")]
"""The tests that depend most on how Quart dispatches a request."""
ASYNCIO_TESTS = "tests/simulations/scripting/test_asyncio.py"

distributions = cache(packages_distributions)


def imported_packages(folder):
    for file in (ROOT / folder).rglob("*.py"):
        for statement in re.findall(r"^ *((?:import [\w.]+|from [\w.]+(?= import )))", file.read_text(), re.M):
            yield statement.split()[1].partition(".")[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("folder", "extras"),
    [
        ("protocol", ()),
        ("node", ("matches", "discover")),
        ("shoal", ("fastapi", "httpx", "httpx2")),
        ("api", ("matches",)),
        ("simulations", ("simulations", "dask")),
        ("benchmarks", ("simulations", "fastapi", "httpx")),
    ],
)
def test_imports_are_declared(folder, extras):
    optional = [line for extra in extras for line in PROJECT["optional-dependencies"][extra]]
    declared = {canonicalize_name(Requirement(line).name) for line in PROJECT["dependencies"] + optional}
    exempt = {"shoal", "kinship", *sys.stdlib_module_names}  # `make peers` installs kinship for a comparison
    undeclared = {
        package
        for package in set(imported_packages(folder)) - exempt
        if declared.isdisjoint(map(canonicalize_name, distributions().get(package, ())))
    }
    assert not undeclared


def run_in(folder, *command):
    subprocess.run(command, cwd=folder, env=download_environ(), check=True, timeout=TIMEOUT_S)


def lowest(line):
    """Pin a requirement to its lower bound."""
    requirement = Requirement(line)
    (bound,) = (specifier.version for specifier in requirement.specifier if specifier.operator == ">=")
    requirement.specifier &= f"=={bound}"
    return str(requirement)


@pytest.mark.long
@pytest.mark.end_to_end
@pytest.mark.parametrize("choose", [lowest, str], ids=["lowest", "newest"])
@pytest.mark.parametrize("version", PYTHONS)
def test_declared_versions_work(tmp_path, version, choose):
    """Install into a new environment, ignoring the lock file, and run the smoke test there."""
    base = next((path for found, path in pythons().items() if found.startswith(f"{version}.")), None)
    if base is None:
        pytest.skip(f"Python {version} is not installed; SHOAL_PYTHONS can name one")
    run = partial(run_in, tmp_path)
    pip = create_environment(base, tmp_path / "environment")
    python = tmp_path / "environment" / "bin" / "python"
    extras = PROJECT["optional-dependencies"]
    requirements = map(choose, PROJECT["dependencies"] + extras["matches"] + extras["fastapi"] + extras["discover"])
    run(*pip, "install", "--no-compile", *requirements)
    (packages,) = tmp_path.glob("environment/lib/python*/site-packages")
    (packages / "checkout.pth").write_text(str(ROOT))
    run(python, Path(__file__).with_name("smoke.py"), tmp_path)


@pytest.mark.long
@pytest.mark.end_to_end
def test_wheel_works_with_the_newest_releases(tmp_path):
    """Install as a user would, without the lock file."""
    run = partial(run_in, tmp_path)
    source, python = tmp_path / "source", tmp_path / "environment" / "bin" / "python"
    ignored = shutil.ignore_patterns(".*", "__pycache__", "*.egg-info", "build", "dist", "docs", "site", "tests")
    shutil.copytree(ROOT, source, symlinks=True, ignore=ignored)  # a build writes into its source tree
    run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", source)
    (wheel,) = tmp_path.glob("shoal-*.whl")
    pip = create_environment(pythons()[max(pythons(), key=Version)], tmp_path / "environment")
    install = partial(run, *pip, "install", "--no-compile")

    install(wheel)
    run(python, Path(__file__).with_name("smoke.py"), tmp_path, "http", "embedding", "up")

    install("pytest", "pytest-trio", "hypothesis")
    run_in(ROOT, python, "-m", "pytest", "-q", "-m", "not long", "--basetemp", tmp_path / "tests", *APP_TESTS)
    run_in(ROOT, python, "-m", "pytest", "-q", "--basetemp", tmp_path / "asyncio", ASYNCIO_TESTS)
