"""The oracle also holds for real agents, so the simulation's hosts do not hide anything in these histories."""

from dataclasses import replace

import pytest

from shoal.simulations.histories.history import History
from shoal.simulations.histories.named import NAMED
from shoal.simulations.histories.real_site import run_on_agents
from shoal.simulations.processes.network import why_not

HISTORY = (
    "lan 3; split n3; wait 12; heal; wait 3; renumber n2; wait 3; lose n3; wait 12; "
    "stop n1; wait 2; start n1; wait 2; force-leave n2"
)
NIGHT_S = 15
"""Replaces the waits of a minute or more, during which no node runs."""

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def check_on_agents(history, directory, *reached):
    if reason := why_not():
        pytest.skip(reason)
    run = run_on_agents(history, directory)
    timeline = "\n".join(f"{moment.at:6.1f} {moment.node} {moment.text}" for moment in run.timeline)
    assert not run.oracle.violations, timeline
    for count in reached:
        assert run.oracle.counts[count], timeline


def test_history_passes_in_namespaces(tmp_path):
    reached = ("views that must doubt a loss", "views of an announced restart", "healthy reports", "unhealthy reports")
    check_on_agents(History.parse(HISTORY), tmp_path, *reached)


@pytest.mark.parametrize("name", ["workers-vanish", "workers-stop-for-the-night", "scale-to-zero-and-back"])
def test_shrunken_cluster_recovers_without_an_operator(tmp_path, name):
    history = NAMED[name]
    steps = tuple(replace(step, seconds=NIGHT_S) if step.seconds >= 60 else step for step in history.steps)
    check_on_agents(replace(history, steps=steps), tmp_path, "partial views", "complete views")


def test_first_host_of_a_shared_seed_list_starts_the_cluster(tmp_path):
    check_on_agents(NAMED["first-of-shared-seeds"], tmp_path, "complete views", "healthy reports")
