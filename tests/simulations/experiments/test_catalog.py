"""The catalog experiment, which measures the traffic and propagation time of facts."""

import json

import pytest
from click.testing import CliRunner

from shoal.simulations.cli.root import simulations
from shoal.simulations.experiments.catalog_experiment import CatalogExperiment, measure


def no_lines() -> list[str]:
    """Return an empty list for progress reports."""
    return []


@pytest.mark.slow
def test_catalog_measures_every_step() -> None:
    """Every figure is measured, and the same for the same seed."""
    reported = no_lines()
    one = measure(6, 5, 100, 0.0, 12, 1, reported.append)
    assert one == measure(6, 5, 100, 0.0, 12, 1, reported.append)
    assert reported[:2] == ["filling", "idle"]
    assert one.filled_s is not None
    assert one.quiet_s is not None
    assert 0.0 < one.idle_bytes < 2_000.0
    assert len(one.one_change_s) == 5
    assert one.many_changes_s is not None
    assert one.one_large_s is not None


def test_catalog_without_facts_measures_only_idle_traffic() -> None:
    costs = measure(6, 0, 100, 0.0, 12, 1, no_lines().append)
    assert costs.idle_bytes > 0.0
    assert costs.one_change_s == ()
    assert costs.many_changes_s is None


def test_catalog_counts_the_bytes_of_streams() -> None:
    """A large fact travels only over streams, and must still be counted."""
    catalog = CatalogExperiment(5, 0, 100, 0.0, 1)
    catalog.world.run(5.0)
    idle = catalog.idle_bytes(10.0)
    catalog.change(catalog.nodes[0], 0, 3_000)
    assert catalog.idle_bytes(10.0) > idle + 4 * 3_000 / 5 / 10


def test_propagation_is_incomplete_while_a_node_is_partitioned() -> None:
    catalog = CatalogExperiment(4, 1, 100, 0.0, 1)
    catalog.world.run(2.0)
    catalog.change(catalog.nodes[1], 0)
    took = catalog.spread_s()
    assert took is not None
    assert all(len(node.engine.membership.facts) == 1 for node in catalog.nodes)
    catalog.world.network.cut(catalog.nodes[:1], catalog.nodes[1:], both_ways=True)
    catalog.change(catalog.nodes[1], 0)
    assert not catalog._is_known()


@pytest.mark.slow
def test_catalog_command_prints_a_table_and_json() -> None:
    arguments = ["catalog", "--nodes", "4", "--facts", "3", "--changes", "5"]
    table = CliRunner().invoke(simulations, arguments)
    assert table.exit_code == 0
    assert "idle traffic per node" in table.output
    objects = CliRunner().invoke(simulations, [*arguments, "--json"])
    costs = [json.loads(line) for line in objects.output.splitlines() if line.startswith("{")]
    assert [one["facts_each"] for one in costs] == [0, 3]
