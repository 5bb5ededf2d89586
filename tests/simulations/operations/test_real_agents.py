"""The oracle also holds for real agents, so the simulation's hosts do not hide anything in this history."""

import pytest

from shoal.simulations.operations.history import History
from shoal.simulations.operations.real_site import run_on_agents
from shoal.simulations.processes.network import why_not

HISTORY = (
    "lan 3; split n3; wait 12; heal; wait 3; renumber n2; wait 3; lose n3; wait 12; restart n1; wait 2; force-leave n2"
)


@pytest.mark.end_to_end
@pytest.mark.long
def test_history_passes_in_namespaces(tmp_path):
    if reason := why_not():
        pytest.skip(reason)
    run = run_on_agents(History.parse(HISTORY), tmp_path)
    timeline = "\n".join(f"{moment.at:6.1f} {moment.node} {moment.text}" for moment in run.timeline)
    assert not run.oracle.violations, timeline
    for reached in ("partial views", "settled views that must be exact", "healthy reports", "unhealthy reports"):
        assert run.oracle.counts[reached], timeline
