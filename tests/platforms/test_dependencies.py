"""pyproject.toml declares every library that Shoal imports, and both ends of each declared range work."""

import re
import subprocess
import sys
import tomllib
from functools import cache
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support import ROOT
from tests.support.interpreters import pythons

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
PYTHONS = re.findall(r"Python :: (3\.\d+)", " ".join(PROJECT["classifiers"]))
TIMEOUT_S = 900

distributions = cache(packages_distributions)


def imported_packages(folder):
    for file in (ROOT / folder).rglob("*.py"):
        for statement in re.findall(r"^ *((?:import [\w.]+|from [\w.]+(?= import )))", file.read_text(), re.M):
            yield statement.split()[1].partition(".")[0]


@pytest.mark.parametrize(
    ("folder", "extras"),
    [
        ("protocol", ()),
        ("node", ("matches", "discover")),
        ("shoal", ("fastapi",)),
        ("api", ("matches",)),
        ("simulations", ("simulations", "dask")),
        ("benchmarks", ("simulations",)),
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

    def run(*command):
        subprocess.run(command, cwd=tmp_path, check=True, timeout=TIMEOUT_S)

    run(base, "-m", "venv", "--without-pip", "environment")
    python = tmp_path / "environment" / "bin" / "python"
    extras = PROJECT["optional-dependencies"]
    requirements = map(choose, PROJECT["dependencies"] + extras["matches"] + extras["fastapi"] + extras["discover"])
    run(sys.executable, "-m", "pip", "--python", python, "install", "--no-compile", *requirements)
    (packages,) = tmp_path.glob("environment/lib/python*/site-packages")
    (packages / "checkout.pth").write_text(str(ROOT))
    run(python, Path(__file__).with_name("smoke.py"), tmp_path)
