"""`python -m tools.trace_path` follows a change through a running node."""

import pytest

from tools.trace_path import trace

pytestmark = pytest.mark.end_to_end


@pytest.mark.parametrize("path", ["record", "registration"])
def test_trace_passes_every_layer(path):
    assert {step.file.partition("/")[0] for step in trace(path).steps} >= {"api", "node", "protocol"}
