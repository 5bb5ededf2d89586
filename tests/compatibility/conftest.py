"""Fixtures that run a released version of Shoal."""

import sys

import pytest

from shoal.simulations.processes.cluster import Cluster
from tests.support.environment import export
from tests.support.programs import run

RELEASE = "9033d749"


@pytest.fixture(scope="module")
def released(tmp_path_factory, request):
    """Return the command that runs the `shoal` of `RELEASE`, or of the commit given as an indirect parameter."""
    folder = tmp_path_factory.mktemp("released")
    source = export(getattr(request, "param", RELEASE), folder)
    python = ("env", f"PYTHONPATH={source}", sys.executable, "-P")
    assert run(*python, "-c", "import shoal; print(shoal.__file__)", cwd=folder).stdout.startswith(str(source))
    return (*python, "-m", "shoal")


@pytest.fixture
def old(released, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan"))
    try:
        cluster.make("old").command = released
        cluster.start_made()
        yield cluster.seed
    finally:
        cluster.take_down()
