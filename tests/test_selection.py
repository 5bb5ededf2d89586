"""How the markers divide the tests between `make test` and `make test-slow`."""

import re
import sys

import pytest

from tests.support import ROOT
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

SAMPLE = """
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


def run_target(target, directory):
    """Run the sample with each of the target's marker expressions, and return the output."""
    (directory / "test_sample.py").write_text(SAMPLE)
    recipe = run("make", "--dry-run", "--no-print-directory", target, cwd=ROOT).stdout
    options = ("-c", ROOT / "pyproject.toml", "-p", "tests.conftest", "-p", "no:cacheprovider", "-rp")
    output = ""
    for expression in re.findall(r'pytest .* -m "(.+)"', recipe):
        done = run(sys.executable, "-m", "pytest", *options, "-m", expression, directory, cwd=ROOT, timeout_s=120)
        assert done.returncode == 0, done.stdout
        output += done.stdout
    return output


def test_default_selection_reports_a_grown_test_and_passes(tmp_path):
    output = run_target("test", tmp_path)
    assert sorted(re.findall(r"^PASSED .*::test_(\w+)", output, re.MULTILINE)) == ["fast", "grown", "smoke"]
    assert re.findall(r"^[\d.]+ s .*::test_(\w+)", output, re.MULTILINE) == ["grown"]


def test_slow_selection_has_the_rest_once(tmp_path):
    output = run_target("test-slow", tmp_path)
    assert sorted(re.findall(r"^PASSED .*::test_(\w+)", output, re.MULTILINE)) == ["process", "slow"]
