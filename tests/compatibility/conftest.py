"""Fixtures that run a released version of Shoal."""

import sys
from functools import cache

import pytest

from shoal.benchmarks.release import commit_of
from shoal.simulations.processes.cluster import Cluster
from tests.support.environment import export
from tests.support.programs import run

RELEASE = "0.1.0-build2"


@pytest.fixture(scope="session")
def release_command(tmp_path_factory):
    """Return a function that exports a release once, and returns the command that runs its `shoal`."""

    @cache
    def command(version):
        folder = tmp_path_factory.mktemp("released")
        source = export(commit_of(version), folder)
        python = ("env", f"PYTHONPATH={source}", sys.executable, "-P")
        assert run(*python, "-c", "import shoal; print(shoal.__file__)", cwd=folder).stdout.startswith(str(source))
        return (*python, "-m", "shoal")

    return command


@pytest.fixture(scope="module")
def released(release_command, request):
    """Return the command that runs the `shoal` of `RELEASE`, or of the version given as an indirect parameter."""
    return release_command(getattr(request, "param", RELEASE))


@pytest.fixture
def old(released, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan"))
    try:
        cluster.make("old").command = released
        cluster.start_made()
        yield cluster.seed
    finally:
        cluster.take_down()


@pytest.fixture
def cluster(tmp_path):
    """Return an empty cluster whose agents serve Consul's API."""
    cluster = Cluster(tmp_path, ("--profile", "lan", "--consul-http", "127.0.0.1:0"))
    try:
        yield cluster
    finally:
        cluster.take_down()
