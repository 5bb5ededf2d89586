"""Python's `-X lazy_imports=all`, which a user may set for a whole program."""

import sys

import pytest

from shoal.simulations.processes.agent_process import AgentProcess, wait_until

pytestmark = pytest.mark.end_to_end


def test_agent_joins_and_serves_if_every_import_is_lazy(tmp_path):
    """Two of PyNaCl's functions have the names of their submodules, which replace them in that mode."""
    first = AgentProcess("n1", tmp_path)
    second = AgentProcess("n2", tmp_path, command=(sys.executable, "-X", "lazy_imports=all", "-m", "shoal"))
    try:
        first.start()
        second.start("--join-token", first.shoal("join-token", "create").stdout.strip())
        wait_until("n2 lists n1", lambda: second.sees("n1", "alive"))
    finally:
        first.kill()
        second.kill()
