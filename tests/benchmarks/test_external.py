"""The benchmark of external entries runs, and compares measurements of the same round."""

import json

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.discovery.command import PREVIOUS_RELEASE
from shoal.benchmarks.discovery.external import ROWS, summarize
from shoal.benchmarks.release import is_in_history
from shoal.simulations.processes.private_network import why_no_network


def rounds(*values):
    return [{key: [value] for key, _, _ in ROWS} for value in values]


def test_ratio_pairs_the_rounds_and_shows_their_full_range():
    measured = {"shoal": rounds(1, 12, 120, 2_000), "old": rounds(1, 10, 100, 1_000)}
    figures = {one.name: one for one in summarize("full", measured, "old")}
    cpu, newcomer = figures["ratio: full idle cpu"], figures["ratio: full newcomer"]
    assert (cpu.median, cpu.low, cpu.high) == (1.2, 1, 2)
    assert (cpu.is_met, newcomer.is_met) == (False, True)


def test_no_ratio_without_the_release():
    names = [one.name for one in summarize("full", {"shoal": rounds(1)}, "old")]
    assert names == [f"shoal: full {key}" for key, _, _ in ROWS]


@pytest.mark.long
@pytest.mark.end_to_end
def test_tiny_run_measures_both_versions_with_and_without_entries(capsys):
    if reason := why_no_network():
        pytest.skip(reason)
    if not is_in_history(PREVIOUS_RELEASE):
        pytest.skip(f"git has no release {PREVIOUS_RELEASE} here")
    assert main(["discovery", "--only", "external", "--tiny", "--json"]) == 0
    medians = {one["name"]: one["median"] for one in json.loads(capsys.readouterr().out)["figures"]}
    groups = ("shoal", PREVIOUS_RELEASE, "ratio")
    expected = {f"{group}: {count} entries {key}" for group in groups for count in (0, 12) for key, _, _ in ROWS}
    assert set(medians) == expected
    assert min(medians.values()) > 0
