"""How the markers divide the tests between the Makefile's targets, and the options that narrow a selection further."""

import re
import shlex
import sys
from argparse import ArgumentTypeError

import pytest

from tests.support import ROOT
from tests.support.parts import parse_part
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

TIERS = """
import time, pytest
def test_fast(): pass
def test_grown(): time.sleep(1.1)
@pytest.mark.slow
def test_slow(): time.sleep(1.1)
@pytest.mark.end_to_end
def test_process(): pass
@pytest.mark.end_to_end
@pytest.mark.smoke
def test_smoke(): time.sleep(1.1)
@pytest.mark.end_to_end
@pytest.mark.long
def test_long(): pass
"""
CASES = """
import pytest
@pytest.mark.parametrize("number", range({count}))
def test_{name}(number): pass
"""
UNRELIABLE = """
import os, pytest
is_fixed = os.path.exists("fixed")
@pytest.fixture
def cleanup():
    yield
    assert is_fixed
def test_good(): pass
def test_bad(): assert is_fixed
@pytest.mark.skipif(not is_fixed, reason="unfixed")
def test_skipped(): pass
def test_bad_cleanup(cleanup): pass
def test_crash(): is_fixed or os._exit(1)
def test_unreached(): pass
"""
COSTLY = """
import subprocess, sys, time, pytest
BURN = "import time\\nwhile time.process_time() < 1.2: pass\\nprint(flush=True)\\ninput()"
children = []
def test_waits(): time.sleep(1.2)
@pytest.mark.end_to_end
def test_leaves_a_child_running():
    children.append(subprocess.Popen([sys.executable, "-c", BURN], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    children[0].stdout.readline()
@pytest.mark.end_to_end
def test_ends_the_child(): children[0].communicate(b"\\n")
"""


def write(directory, path, text):
    file = directory / "tests" / path
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def run_pytest(directory, *options):
    """Run the tests below `directory` with this project's settings and hooks."""
    settings = ("-c", ROOT / "pyproject.toml", "--rootdir", directory, "-p", "tests.conftest", "-p", "no:cacheprovider")
    return run(
        sys.executable, "-P", "-m", "pytest", *settings, "--import-mode=importlib", "-rp", *options, cwd=directory
    )


def passed(output):
    return sorted(re.findall(r"^PASSED .*::test_(\S+)", output, re.MULTILINE))


def run_target(directory, *target):
    """Run each pytest command of a target on the tests below `directory`, without workers, and return the output."""
    recipe = run("make", "--dry-run", "--no-print-directory", *target, cwd=ROOT).stdout
    output = ""
    for options in re.findall(r" -m pytest (.+)", recipe):
        done = run_pytest(directory, *shlex.split(options), "-n", "0")
        assert done.returncode == 0, done.stdout
        output += done.stdout
    return output


def test_default_selection_reports_a_grown_test_and_passes(tmp_path):
    write(tmp_path, "test_sample.py", TIERS)
    output = run_target(tmp_path, "test")
    assert passed(output) == ["fast", "grown", "smoke"]
    assert re.findall(r"^[\d.]+ s \S*::test_(\w+)", output, re.MULTILINE) == ["grown"]


def test_slow_selection_has_the_rest_once(tmp_path):
    write(tmp_path, "test_sample.py", TIERS)
    write(tmp_path, "simulations/test_sample.py", TIERS.replace("def test_", "def test_simulated_"))
    assert passed(run_target(tmp_path, "test-slow")) == ["process", "simulated_process", "simulated_slow", "slow"]


def test_parts_have_each_long_test_once_and_keep_a_file_of_process_tests_together(tmp_path):
    marked = "pytestmark = [pytest.mark.long, pytest.mark.{}]"
    write(tmp_path, "test_seeds.py", CASES.format(name="seed", count=30) + marked.format("slow"))
    write(tmp_path, "test_agents.py", CASES.format(name="agent", count=10) + marked.format("end_to_end"))
    parts = [passed(run_target(tmp_path, "test-long", f"PART={number}/3")) for number in (1, 2, 3)]
    everything = [f"seed[{number}]" for number in range(30)] + [f"agent[{number}]" for number in range(10)]
    assert sorted(name for part in parts for name in part) == sorted(everything)
    assert sorted(sum("agent" in name for name in part) for part in parts) == [0, 0, 10]
    assert all(any("seed" in name for name in part) for part in parts)


@pytest.mark.parametrize("part", ["0/8", "9/8", "3"])
def test_invalid_part_is_rejected(part):
    with pytest.raises(ArgumentTypeError, match=f"'{part}' is not a part"):
        parse_part(part)


def test_repetition_runs_every_test_that_has_not_passed(tmp_path):
    write(tmp_path, "test_sample.py", UNRELIABLE)
    options = ("--passed=record", "-n", "1", "--max-worker-restart", "0")
    assert run_pytest(tmp_path, *options).returncode == pytest.ExitCode.TESTS_FAILED
    (tmp_path / "fixed").touch()
    second, third = run_pytest(tmp_path, *options), run_pytest(tmp_path, *options)
    assert (second.returncode, passed(second.stdout)) == (0, ["bad", "bad_cleanup", "crash", "skipped", "unreached"])
    assert (third.returncode, passed(third.stdout)) == (0, [])


def test_empty_selection_fails_unless_its_tests_have_passed(tmp_path):
    assert run_pytest(tmp_path, "--passed=record").returncode == pytest.ExitCode.NO_TESTS_COLLECTED


def test_costs_count_a_running_child_once_and_no_waiting(tmp_path):
    write(tmp_path, "node/view/rules/test_sample.py", COSTLY)
    output = run_pytest(tmp_path, "--costs", "-n", "1").stdout
    cases = {name: float(cpu_s) for cpu_s, name in re.findall(r"([\d.]+) s of CPU .*::test_(\w+)", output)}
    assert {name for name, cpu_s in cases.items() if cpu_s >= 1.0} == {"leaves_a_child_running"}
    assert len(cases) == 3
    assert re.search(r"^ +[1-9][\d.]+ s  tests/node/view$", output, re.MULTILINE)
