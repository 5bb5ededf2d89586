"""Members that stop together do not accuse each other."""

import sys

import pytest

from tests.support.programs import run


@pytest.mark.end_to_end
def test_stopping_node_does_not_accuse_a_peer_that_stopped_just_after_it():
    done = run(sys.executable, "-m", "shoal.simulations", "run", "planned_restart", "--nodes", "11", "--seed", "40")
    assert done.returncode == 0, done.stdout
