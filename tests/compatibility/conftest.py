"""Fixtures that run the previous release."""

import sys

import pytest

from shoal.benchmarks.release import commit_of, previous_release
from shoal.simulations.processes.cluster import Cluster
from tests.support.environment import export
from tests.support.programs import run


@pytest.fixture(scope="session")
def released(tmp_path_factory):
    """Export the previous release, and return the command that runs its `shoal`."""
    folder = tmp_path_factory.mktemp("released")
    source = export(commit_of(previous_release()), folder)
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


@pytest.fixture
def cluster(tmp_path):
    """Return an empty cluster whose agents serve Consul's API."""
    cluster = Cluster(tmp_path, ("--profile", "lan", "--consul-http", "127.0.0.1:0"))
    try:
        yield cluster
    finally:
        cluster.take_down()
