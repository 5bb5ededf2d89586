"""The `list` command and `--help`."""

import json
import sys

import pytest

from shoal.simulations.processes import REAL_SCENARIOS
from shoal.simulations.scenarios import SCENARIOS
from tests.simulations.cli.invocation import invoke
from tests.support.programs import run


def test_list_shows_every_scenario_with_its_checks_and_options() -> None:
    output = invoke("list").output
    for scenario in SCENARIOS.values():
        assert f"{scenario.name}: {scenario.summary}" in output
        assert all(promise in output for promise in scenario.promises)
        assert all(f"--set {name}=" in output for name in scenario.options)
    assert all(f"{real.name}: {real.summary}" in output for real in REAL_SCENARIOS.values())


def test_list_as_json_is_one_object() -> None:
    found = json.loads(invoke("list --json").output)
    assert [scenario["name"] for scenario in found["scenarios"]] == list(SCENARIOS)
    assert [scenario["name"] for scenario in found["real"]] == list(REAL_SCENARIOS)
    assert found["scenarios"][0]["promises"]


@pytest.mark.end_to_end
def test_help_imports_no_engine() -> None:
    code = (
        "import sys; sys.argv = ['simulations', '--help']\n"
        "from shoal.simulations.cli import main\n"
        "try: main()\n"
        "except SystemExit: pass\n"
        "names = ('shoal.protocol.swim.engine', 'rich', 'distributed', 'msgspec')\n"
        "print([name for name in names if name in sys.modules])"
    )
    done = run(sys.executable, "-c", code, check=True, timeout_s=60)
    assert "campaign" in done.stdout
    assert done.stdout.splitlines()[-1] == "[]"


def test_unknown_command_suggests_the_closest_match() -> None:
    result = invoke("cmpaign")
    assert (result.exit_code, result.output) == (
        2,
        "simulations: unknown command 'cmpaign'; did you mean 'campaign'?\n",
    )


def test_real_without_a_name_lists_the_scenarios() -> None:
    result = invoke("real")
    assert result.exit_code == 2
    assert all(name in result.output for name in REAL_SCENARIOS)


def test_real_of_an_unknown_name_is_refused() -> None:
    assert invoke("real kill_and_rturn").exit_code == 2
