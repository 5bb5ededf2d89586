"""`run --set` with the agent's settings."""

import re

import pytest
from click.testing import CliRunner

from shoal.protocol.error import InvalidRequest
from shoal.simulations.cli.arguments import find_scenario
from shoal.simulations.cli.root import simulations


@pytest.mark.slow
@pytest.mark.parametrize(("pair", "timeout_s"), [("host_timeout=10", 10), ("host-timeout=1m", 60)])
def test_summary_leads_with_detection_times_that_follow_the_setting(pair, timeout_s):
    done = CliRunner().invoke(simulations, ["run", "mass_crash", "--set", pair])
    assert done.exit_code == 0, done.output
    lines = done.output.splitlines()
    assert timeout_s < float(re.search(r"first after ([\d.]+)", lines[1])[1]) < timeout_s + 5
    assert pair in lines[-1]


def test_profile_is_a_setting_too():
    assert find_scenario("crash").plan(1, 5, {"profile": "wan"}).profile == "wan"


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [("host_timeout", "soon", "duration"), ("dns", "off", "no effect"), ("timeout", "1", "host_timeout")],
)
def test_unusable_setting_is_explained(name, value, message):
    with pytest.raises(InvalidRequest, match=message):
        find_scenario("crash").plan(1, 5, {name: value})


@pytest.mark.slow
@pytest.mark.parametrize("scenario", ["crash", "process_exit"])
def test_a_longer_timeout_is_no_violation(scenario):
    settings = ["--set", "host_timeout=30s", "--set", "restart_grace=20s"]
    done = CliRunner().invoke(simulations, ["run", scenario, "--nodes", "6", *settings])
    assert done.exit_code == 0, done.output
